//! The record of what `cargo xtask test --all` has passed, from which `--resume` goes on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

use super::suites::Part;
use crate::workspace::{root, target_dir};

/// Stands for the test in the line of a part that has passed whole.
const WHOLE: &str = "*";

/// A file with a line for each pass: the part, the test and the commit, between tabs.
#[derive(Debug)]
pub(super) struct Journal {
    file: Option<File>,
    commit: String,
    /// The commit of each pass, by part and test.
    passes: BTreeMap<String, BTreeMap<String, String>>,
}

impl Journal {
    /// Returns a journal that outlasts no run.
    pub(super) fn none() -> Journal {
        Journal { file: None, commit: String::new(), passes: BTreeMap::new() }
    }

    pub(super) fn open(resumes: bool) -> Result<Journal> {
        let describe = ["describe", "--always", "--dirty"];
        let commit = output(Command::new("git").current_dir(root()?).args(describe))
            .context("--all needs git and a clone, to record the commit of each pass")?;
        Journal::open_at(&target_dir()?.join("passed-tests.txt"), resumes, commit.trim())
    }

    fn open_at(path: &Path, resumes: bool, commit: &str) -> Result<Journal> {
        if !resumes {
            fs::write(path, "").context(path.display().to_string())?;
        }
        let text = fs::read_to_string(path)
            .with_context(|| format!("no run to resume in {}", path.display()))?;
        let mut passes: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for line in text.lines() {
            if let [part, test, commit] = Vec::from_iter(line.split('\t'))[..] {
                passes.entry(part.to_owned()).or_default().insert(test.into(), commit.into());
            }
        }
        let file = File::options().append(true).open(path)?;
        Ok(Journal { file: Some(file), commit: commit.to_owned(), passes })
    }

    pub(super) fn record_part(&mut self, part: Part) -> Result<()> {
        self.record_test(part, WHOLE)
    }

    pub(super) fn record_test(&mut self, part: Part, test: &str) -> Result<()> {
        let part = format!("{part:?}");
        if let Some(file) = &mut self.file {
            file.write_all(format!("{part}\t{test}\t{}\n", self.commit).as_bytes())?;
        }
        self.passes.entry(part).or_default().insert(test.to_owned(), self.commit.clone());
        Ok(())
    }

    pub(super) fn has_passed(&self, part: Part) -> bool {
        self.passed_tests(part).any(|test| test == WHOLE)
    }

    pub(super) fn passed_tests(&self, part: Part) -> impl Iterator<Item = &str> {
        self.passes_of(part).map(|(test, _)| test.as_str())
    }

    /// Returns the commits other than today's at which some of these parts' tests have passed.
    pub(super) fn other_commits(&self, parts: &[Part]) -> BTreeSet<&str> {
        let passes = parts.iter().flat_map(|part| self.passes_of(*part));
        passes.map(|(_, commit)| commit.as_str()).filter(|commit| *commit != self.commit).collect()
    }

    fn passes_of(&self, part: Part) -> impl Iterator<Item = (&String, &String)> {
        self.passes.get(&format!("{part:?}")).into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::selection::Scope;

    const SLOW: Part = Part::Tests(Scope::Slow);

    #[test]
    fn only_a_resumed_run_has_the_earlier_passes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal");
        assert!(Journal::open_at(&path, true, "one").is_err());
        let mut first = Journal::open_at(&path, false, "one").unwrap();
        first.record_part(Part::Plug).unwrap();
        first.record_test(SLOW, "it::storm long").unwrap();

        let mut resumed = Journal::open_at(&path, true, "two").unwrap();
        assert!(resumed.has_passed(Part::Plug) && !resumed.has_passed(SLOW));
        assert_eq!(Vec::from_iter(resumed.passed_tests(SLOW)), ["it::storm long"]);
        resumed.record_part(SLOW).unwrap();
        assert_eq!(resumed.other_commits(&[SLOW]), BTreeSet::from(["one"]));

        assert!(!Journal::open_at(&path, false, "two").unwrap().has_passed(Part::Plug));
    }
}
