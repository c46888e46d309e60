//! Decides which targets a run builds, and which of their tests it runs.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail, ensure};

use super::suites;
use super::targets::{Kind, Target};
use crate::workspace::root;

pub(super) const SLOW_LIST: &str = "tests/slow.txt";

/// Every test of compatibility has this word in its name.
const RELEASE_WORD: &str = "release";

/// The tests of a suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// All but the slow tests, unless a word of the filter selects those.
    Default,
    Slow,
    Releases,
    /// Test targets that have `test = false`.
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
            _ => target.is_default,
        };
        let targets = all.iter().filter(is_in_scope).cloned().collect();
        let mut selection = Selection { targets, conditions: vec!["all()".to_owned()] };
        match scope {
            Scope::Default if filter.words.is_empty() => selection.skip(slow),
            Scope::Slow => selection.keep(slow),
            Scope::Releases => selection.keep(&[RELEASE_WORD.to_owned()]),
            Scope::Default | Scope::Targets(_) => {}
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
        match others.find_map(|target| suites::of_target(&target.name)) {
            Some(suite) => bail!("{word} is in another suite; use --{}", suite.name),
            None => bail!("no selected test has {word} in its name"),
        }
    }

    pub(super) fn has_test_with(&self, word: &str) -> bool {
        self.targets.iter().any(|target| has_test_with(target, word))
    }

    fn keep(&mut self, words: &[String]) {
        self.retain(|test| words.iter().any(|word| test.contains(word)));
        self.conditions.push(any_word(words));
    }

    /// Leaves out each test whose name contains one of the words.
    pub(super) fn skip(&mut self, words: &[String]) {
        self.retain(|test| !words.iter().any(|word| test.contains(word)));
        self.conditions.push(format!("not {}", any_word(words)));
    }

    /// Leaves out tests that are given as nextest prints them, each after the id of its binary.
    pub(super) fn skip_exactly<'a>(&mut self, tests: impl Iterator<Item = &'a str>) {
        let tests = tests.filter_map(|test| test.split_once(' '));
        let sets = tests.map(|(binary, name)| format!("binary_id(={binary}) & test(={name})"));
        self.conditions.push(format!("not {}", any_of(sets)));
    }

    fn retain(&mut self, is_kept: impl Fn(&String) -> bool) {
        self.targets.iter_mut().for_each(|target| target.tests.retain(&is_kept));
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

fn has_test_with(target: &Target, word: &str) -> bool {
    target.tests.iter().any(|test| test.contains(word))
}

fn any_word(words: &[String]) -> String {
    any_of(words.iter().map(|word| format!("test({word})")))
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
        let hard = Target::sample("it", Kind::Test, "hard_moves", &["moves_a_database"]);
        let all = [
            Target::sample("state", Kind::Library, "state", &["hash::tests::is_stable"]),
            Target::sample("it", Kind::Test, "storm", &["long_storm"]),
            Target::sample("it", Kind::Test, "life", &["is_applied"]),
            Target { is_default: false, ..hard },
        ];
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        let filter = Filter { packages: list(packages), words: list(words) };
        let selection = Selection::new(&all, &["long_storm".to_owned()], scope, &filter)?;
        Ok([Vec::from_iter(selection.cargo_flags()).join(" "), selection.filterset()])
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
