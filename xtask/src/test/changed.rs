//! `cargo xtask test --changed`: chooses the slow labs for the files that differ from a revision.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

use super::areas::{AREAS, Area};
use super::names::TestFunction;
use super::targets::Target;
use crate::workspace::root;

/// The reason for a lab that no area has chosen.
const OWN_FILE: &str = "their own files";

/// The tests for a change, and what they leave unchecked.
#[derive(Debug, Default)]
pub(super) struct Choice {
    /// The names of the tests, by the area or other reason for which they were first chosen.
    chosen: BTreeMap<&'static str, Vec<String>>,
    /// The number of tests that neither this choice nor CI runs.
    n_left_out: usize,
    /// The changed files of the product that belong to no area.
    unguarded: Vec<String>,
}

impl Choice {
    /// Chooses for these `paths`, which begin at the root of the repository.
    pub(super) fn new(paths: &[String], targets: &[Target], slow: &[String]) -> Result<Choice> {
        let root = root()?;
        let code = Vec::from_iter(paths.iter().filter(|path| is_product(path)));
        let areas = AREAS.iter().filter(|area| code.iter().any(|path| area.has_file(path)));
        let areas = Vec::from_iter(areas);
        let mut choice = Choice::default();
        for target in targets {
            for test in &target.tests {
                let is_slow = is_skipped_by_ci(target, test, slow);
                let is_changed = || paths.iter().any(|path| root.join(path) == test.file);
                let reason = match areas.iter().find(|area| area.has_test(test)) {
                    Some(area) => area.name,
                    None if is_slow && is_changed() => OWN_FILE,
                    None => {
                        choice.n_left_out += usize::from(is_slow);
                        continue;
                    }
                };
                choice.chosen.entry(reason).or_default().push(test.name.clone());
            }
        }
        let is_guarded = |path: &str| areas.iter().any(|area| area.has_file(path));
        choice.unguarded = code.into_iter().filter(|path| !is_guarded(path)).cloned().collect();
        Ok(choice)
    }

    pub(super) fn tests(&self) -> Vec<String> {
        self.chosen.values().flatten().cloned().collect()
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (reason, tests) in &self.chosen {
            writeln!(f, "Chosen for {reason}:\n    {}", tests.join("\n    "))?;
        }
        if !self.unguarded.is_empty() {
            writeln!(f, "No slow lab is chosen for:\n    {}", self.unguarded.join("\n    "))?;
        }
        write!(
            f,
            "Left out: {} other slow tests and the suites api, plug and kernel, which --all runs, \
             and the other tests of `cargo xtask ci`",
            self.n_left_out
        )
    }
}

impl Area {
    fn has_file(&self, path: &str) -> bool {
        self.paths.iter().any(|part| path.contains(part))
    }

    fn has_test(&self, test: &TestFunction) -> bool {
        self.labs.iter().any(|lab| test.name.contains(lab))
    }
}

/// Returns the files that differ from the last commit that `HEAD` has in common with `base`,
/// whether or not the change is committed.
pub(super) fn paths_since(base: &str) -> Result<Vec<String>> {
    let mut paths =
        git_paths(root()?, &["diff", "--name-only", "--no-renames", "--merge-base", base])
            .with_context(|| format!("cannot compare with {base}; name a revision with --since"))?;
    paths.extend(git_paths(root()?, &["ls-files", "--others", "--exclude-standard"])?);
    Ok(Vec::from_iter(paths))
}

/// Reports the paths of the table that no longer stand for a file.
pub(super) fn unused_paths() -> Result<Vec<String>> {
    let files = git_paths(root()?, &["ls-files", "--cached", "--others", "--exclude-standard"])?;
    let mut violations = Vec::new();
    for part in AREAS.iter().flat_map(|area| area.paths) {
        if !files.iter().any(|path| is_product(path) && path.contains(part)) {
            violations.push(format!("AREAS: no file of the product has {part} in its path"));
        }
    }
    Ok(violations)
}

fn git_paths(repository: &Path, args: &[&str]) -> Result<BTreeSet<String>> {
    let listed = output(Command::new("git").current_dir(repository).args(args).arg("-z"))?;
    Ok(listed.split_terminator('\0').map(str::to_owned).collect())
}

/// Returns false for the manual, the tasks and all tests, which are no part of what a lab runs.
fn is_product(path: &str) -> bool {
    let is_test = |part: &str| matches!(part, "tests" | "tests.rs" | "testdata");
    let has_code = ["actors/", "dist/", "proto/", "src/"].iter().any(|top| path.starts_with(top));
    has_code && !path.split('/').any(is_test)
}

fn is_skipped_by_ci(target: &Target, test: &TestFunction, slow: &[String]) -> bool {
    target.own_suite().is_some() || slow.iter().any(|name| test.name.contains(name))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::test::selection::slow_tests;

    fn choice_for(paths: &[&str]) -> Choice {
        let paths = Vec::from_iter(paths.iter().map(ToString::to_string));
        Choice::new(&paths, &Target::all().unwrap(), &slow_tests().unwrap()).unwrap()
    }

    #[test]
    fn the_lab_that_catches_a_mutation_is_chosen_for_its_file() {
        let patches = root().unwrap().join("tests/mutations");
        let patches = Vec::from_iter(fs::read_dir(patches).unwrap());
        assert!(!patches.is_empty());
        for patch in patches {
            let text = fs::read_to_string(patch.unwrap().path()).unwrap();
            let after = |start| text.lines().find_map(|line| line.strip_prefix(start)).unwrap();
            let (file, lab) = (after("+++ b/"), after("Caught by: "));
            let chosen = choice_for(&[file]).tests();
            assert!(chosen.iter().any(|test| test.ends_with(lab)), "{file}: {chosen:#?}");
        }
    }

    #[test]
    fn a_changed_lab_is_chosen_unless_ci_runs_it() {
        let choice = choice_for(&[
            "tests/it/tests/data/hard_moves/full_disk.rs",
            "tests/it/tests/cluster/power_cuts.rs",
        ]);
        assert_eq!(choice.tests(), ["full_disk::a_full_disk_leaves_the_service_on_its_old_node"]);
        assert_eq!(choice.n_left_out, choice_for(&[]).n_left_out - 1);
    }

    #[test]
    fn a_page_or_a_unit_test_chooses_nothing_and_code_without_an_area_is_named() {
        let choice = choice_for(&[
            "docs/reference/standbys.md",
            "actors/control/raft/core/tests/cluster.rs",
            "src/cli/help.rs",
        ]);
        assert_eq!(choice.tests(), [""; 0]);
        assert_eq!(choice.unguarded, ["src/cli/help.rs"]);
    }
}
