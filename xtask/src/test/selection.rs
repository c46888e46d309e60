//! Decides which targets a run builds, and which of their tests it runs.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::Release;

use super::names::TestFunction;
use super::suites::DEFAULT_LABS;
use super::targets::{Kind, Target};
use crate::workspace::root;

pub(super) const SLOW_LIST: &str = "tests/slow.txt";

/// Every test of compatibility has this word in its name.
const RELEASE_WORD: &str = "release";

/// The tests of a suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The tests of a plain `cargo test`, and the [`DEFAULT_LABS`]. A filter chooses among the
    /// extended tests too, and a word also among the slow ones.
    Default,
    /// Each test that is in no other suite.
    Extended,
    Slow,
    Releases,
    /// The tests of all suites, among which the filter chooses.
    Any,
    /// Whole test targets, by their names.
    Targets(&'static [&'static str]),
}

/// The choice that the command line makes within a suite. An empty list allows all.
#[derive(Debug, Default)]
pub(super) struct Filter {
    pub(super) packages: Vec<String>,
    pub(super) words: Vec<String>,
}

impl Filter {
    pub(super) fn is_empty(&self) -> bool {
        self.packages.is_empty() && self.words.is_empty()
    }
}

/// The targets with their selected tests, and the same choice for nextest.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) targets: Vec<Target>,
    /// Filtersets that a test must all match.
    conditions: Vec<String>,
}

impl Selection {
    /// Fails if the filter leaves no test.
    pub(super) fn new(
        all: &[Target],
        slow: &[String],
        scope: Scope,
        filter: &Filter,
    ) -> Result<Self> {
        let is_in_scope = |target: &&Target| match scope {
            Scope::Targets(names) => target.kind == Kind::Test && names.contains(&&*target.name),
            Scope::Any => true,
            _ => target.own_suite().is_none(),
        };
        let targets = all.iter().filter(is_in_scope).cloned().collect();
        let mut selection = Selection { targets, conditions: vec!["all()".to_owned()] };
        match scope {
            Scope::Default if filter.is_empty() => selection.keep_where(is_in_default_suite),
            Scope::Extended => {
                selection.skip_where(is_in_default_suite);
                selection.skip(slow);
            }
            Scope::Default if filter.words.is_empty() => selection.skip(slow),
            Scope::Slow => selection.keep(slow),
            Scope::Releases => selection.keep(&[RELEASE_WORD.to_owned()]),
            Scope::Default | Scope::Any | Scope::Targets(_) => {}
        }
        if !filter.packages.is_empty() {
            selection.keep_packages(&filter.packages)?;
        }
        if !filter.words.is_empty() {
            filter.words.iter().try_for_each(|word| selection.require_match(all, word))?;
            selection.keep(&filter.words);
        }
        Ok(selection)
    }

    fn keep_packages(&mut self, packages: &[String]) -> Result<()> {
        for package in packages {
            let has_tests = self.targets.iter().any(|target| target.package == *package);
            ensure!(has_tests, "the suite has no test in a package called {package}");
        }
        self.targets.retain(|target| packages.contains(&target.package));
        self.conditions.push(any_of(packages.iter().map(|name| format!("package(={name})"))));
        Ok(())
    }

    /// A misspelt word beside a right one would otherwise look like a test that has passed.
    fn require_match(&self, all: &[Target], word: &str) -> Result<()> {
        if self.has_test_with(word) {
            return Ok(());
        }
        let mut others = all.iter().filter(|target| has_test_with(target, word));
        match others.find_map(Target::own_suite) {
            Some(suite) => bail!("{word} is in another suite; use --{}", suite.name),
            None => bail!("no selected test has {word} in its name"),
        }
    }

    fn has_test_with(&self, word: &str) -> bool {
        self.targets.iter().any(|target| has_test_with(target, word))
    }

    /// Returns the releases whose binaries the tests run.
    pub(super) fn releases(&self) -> Vec<Release> {
        Release::ALL.into_iter().filter(|release| self.has_test_with(release.test_word)).collect()
    }

    fn keep(&mut self, words: &[String]) {
        self.retain(|_, test| words.iter().any(|word| test.name.contains(word)));
        self.conditions.push(any_word(words));
    }

    /// Leaves out each test whose name contains one of the words.
    fn skip(&mut self, words: &[String]) {
        self.retain(|_, test| !words.iter().any(|word| test.name.contains(word)));
        self.conditions.push(format!("not {}", any_word(words)));
    }

    /// Leaves out tests that are given as nextest prints them, each after the id of its binary.
    pub(super) fn skip_exactly<'a>(&mut self, tests: impl Iterator<Item = &'a str>) {
        let tests = tests.filter_map(|test| test.split_once(' '));
        let sets = tests.map(|(binary, name)| format!("binary_id(={binary}) & test(={name})"));
        self.conditions.push(format!("not {}", any_of(sets)));
    }

    fn keep_where(&mut self, is_kept: impl Fn(&Target, &TestFunction) -> bool) {
        self.conditions.push(self.filterset_of(&is_kept));
        self.retain(is_kept);
    }

    /// Leaves out the tests that meet a condition, and returns their names.
    pub(super) fn skip_where(
        &mut self,
        is_skipped: impl Fn(&Target, &TestFunction) -> bool,
    ) -> Vec<String> {
        let skipped = self.names_where(&is_skipped);
        self.conditions.push(format!("not {}", self.filterset_of(&is_skipped)));
        self.retain(|target, test| !is_skipped(target, test));
        skipped
    }

    fn names_where(&self, is_named: impl Fn(&Target, &TestFunction) -> bool) -> Vec<String> {
        let mut names = Vec::new();
        for target in &self.targets {
            let tests = target.tests.iter().filter(|test| is_named(target, test));
            names.extend(tests.map(|test| test.name.clone()));
        }
        names
    }

    pub(super) fn needs_lab(&self) -> bool {
        !self.names_where(Target::needs_lab_for).is_empty()
    }

    pub(super) fn is_within_default_suite(&self) -> bool {
        self.names_where(|target, test| !is_in_default_suite(target, test)).is_empty()
    }

    /// Names the members or the others of each target, whichever are fewer, because a command line
    /// has no room for all names.
    fn filterset_of(&self, is_member: impl Fn(&Target, &TestFunction) -> bool) -> String {
        let mut sets = Vec::new();
        for target in &self.targets {
            let (members, others): (Vec<_>, Vec<_>) =
                target.tests.iter().partition(|test| is_member(target, test));
            if members.is_empty() {
                continue;
            }
            let binary = format!("binary_id(={})", target.binary_id());
            if members.len() <= others.len() {
                sets.push(format!("{binary} & {}", any_test(&members)));
            } else {
                sets.push(format!("{binary} & not {}", any_test(&others)));
            }
        }
        any_of(sets.into_iter())
    }

    fn retain(&mut self, is_kept: impl Fn(&Target, &TestFunction) -> bool) {
        for target in &mut self.targets {
            let kept = target.tests.iter().filter(|test| is_kept(target, test));
            target.tests = kept.cloned().collect();
        }
        self.targets.retain(|target| !target.tests.is_empty());
    }

    pub(super) fn cargo_flags(&self) -> BTreeSet<String> {
        self.targets.iter().flat_map(Target::cargo_flags).collect()
    }

    pub(super) fn filterset(&self) -> String {
        self.conditions.join(" & ")
    }
}

pub(super) fn slow_tests() -> Result<Vec<String>> {
    let text = fs::read_to_string(root()?.join(SLOW_LIST)).context(SLOW_LIST)?;
    let is_name = |line: &&str| !line.is_empty() && !line.starts_with('#');
    Ok(text.lines().map(str::trim).filter(is_name).map(str::to_owned).collect())
}

fn is_in_default_suite(target: &Target, test: &TestFunction) -> bool {
    target.has_portable(test) || DEFAULT_LABS.iter().any(|lab| test.name.contains(lab))
}

fn has_test_with(target: &Target, word: &str) -> bool {
    target.tests.iter().any(|test| test.name.contains(word))
}

fn any_word(words: &[String]) -> String {
    any_of(words.iter().map(|word| format!("test({word})")))
}

fn any_test(tests: &[&TestFunction]) -> String {
    any_of(tests.iter().map(|test| format!("test(={})", test.name)))
}

fn any_of(sets: impl Iterator<Item = String>) -> String {
    let union = Vec::from_iter(sets).join(" | ");
    if union.is_empty() { "none()".to_owned() } else { format!("({union})") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the flags for cargo, and the filterset.
    fn select(scope: Scope, packages: &str, words: &str) -> Result<[String; 2]> {
        let of_state = ["hash::tests::is_stable", "is_empty", "changes_owners"];
        let mut state = Target::sample("state", Kind::Library, "state", &of_state);
        state.tests[2].ignore_reason = Some("needs root".to_owned());
        let all = [
            state,
            Target::sample("it", Kind::Test, "storm", &["long_storm"]),
            Target::sample("it", Kind::Test, "life", &["is_applied", DEFAULT_LABS[0]]),
            Target::sample("it", Kind::Test, "hard_moves", &["moves_a_database"]),
        ];
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        let filter = Filter { packages: list(packages), words: list(words) };
        let selection = Selection::new(&all, &["long_storm".to_owned()], scope, &filter)?;
        Ok([Vec::from_iter(selection.cargo_flags()).join(" "), selection.filterset()])
    }

    #[test]
    fn the_extended_suite_has_all_that_is_neither_default_nor_slow() {
        let portable = "binary_id(=state) & not (test(=changes_owners))";
        let default = format!("({portable} | binary_id(=it::life) & (test(={})))", DEFAULT_LABS[0]);
        assert_eq!(select(Scope::Default, "", "").unwrap()[1], format!("all() & {default}"));
        assert_eq!(
            select(Scope::Extended, "", "").unwrap()[1],
            format!("all() & not {default} & not (test(long_storm))")
        );
    }

    #[test]
    fn only_the_tests_that_need_a_lab_are_left_out_without_one() {
        let mut state = Target::sample("state", Kind::Library, "state", &["hashes", "chowns"]);
        state.tests[1].ignore_reason = Some("needs root".to_owned());
        let all = [
            state,
            Target::sample("jaco-sim", Kind::Test, "sim", &["seeds"]),
            Target::sample("it", Kind::Test, "life", &["applies"]),
        ];
        let filter = Filter { words: vec!["s".to_owned()], ..Filter::default() };
        let mut selection = Selection::new(&all, &[], Scope::Default, &filter).unwrap();
        assert_eq!(selection.skip_where(Target::needs_lab_for), ["chowns", "applies"]);
        let left = selection.targets.iter().flat_map(|target| &target.tests);
        assert_eq!(Vec::from_iter(left.map(|test| &test.name)), ["hashes", "seeds"]);
    }

    #[test]
    fn a_filter_builds_only_the_targets_that_it_runs() {
        assert_eq!(
            select(Scope::Default, "", "hash::").unwrap(),
            ["--lib --package=state", "all() & (test(hash::))"]
        );
        let [flags, _] = select(Scope::Targets(&["hard_moves"]), "", "").unwrap();
        assert_eq!(flags, "--package=it --test=hard_moves");
    }

    #[test]
    fn a_slow_test_runs_in_its_suite_or_by_name() {
        assert_eq!(
            select(Scope::Default, "it", "").unwrap(),
            ["--package=it --test=life", "all() & not (test(long_storm)) & (package(=it))"]
        );
        let storm = ["--package=it --test=storm", "all() & (test(long_storm))"];
        assert_eq!(select(Scope::Slow, "", "").unwrap(), storm);
        assert_eq!(select(Scope::Default, "", "long_storm").unwrap(), storm);
    }

    #[test]
    fn each_word_and_package_must_select_a_test() {
        let error =
            |packages, words| select(Scope::Default, packages, words).unwrap_err().to_string();
        assert_eq!(error("", "is_stable strom"), "no selected test has strom in its name");
        assert_eq!(error("", "a_database"), "a_database is in another suite; use --moves");
        assert_eq!(error("stat", ""), "the suite has no test in a package called stat");
    }
}
