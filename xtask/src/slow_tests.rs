//! The tests that run only on request, which `tests/slow.txt` lists (ADR 0078).

use std::fs;

use anyhow::{Context, Result};

use crate::workspace::{root, source_files};

const LIST: &str = "tests/slow.txt";

pub(crate) fn names() -> Result<Vec<String>> {
    let text = fs::read_to_string(root()?.join(LIST)).context(LIST)?;
    let is_name = |line: &&str| !line.is_empty() && !line.starts_with('#');
    Ok(text.lines().map(str::trim).filter(is_name).map(str::to_owned).collect())
}

/// Returns a line for each name that would skip no test, or several.
pub(crate) fn violations() -> Result<Vec<String>> {
    let mut tests = Vec::new();
    for path in source_files(root()?, &["rs"])? {
        tests.extend(tests_in(&fs::read_to_string(path)?).map(str::to_owned));
    }
    Ok(names()?.iter().filter_map(|name| violation(name, &tests)).collect())
}

fn tests_in(source: &str) -> impl Iterator<Item = &str> {
    source.split("test]\n").skip(1).filter_map(|item| {
        let (_, signature) = item.split_once("fn ")?;
        signature.split('(').next()
    })
}

/// Both runners skip each test whose name contains the given one.
fn violation(name: &str, tests: &[String]) -> Option<String> {
    let n_skipped = tests.iter().filter(|test| test.contains(name)).count();
    (n_skipped != 1).then(|| format!("{LIST}: {name} matches {n_skipped} tests instead of one"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_match_exactly_one_test() {
        let source =
            "#[test]\nfn seeds() {}\nfn helper() {}\n#[tokio::test]\nasync fn more_seeds() {}";
        let tests = Vec::from_iter(tests_in(source).map(str::to_owned));
        assert_eq!(violation("more_seeds", &tests), None);
        assert!(violation("seeds", &tests).unwrap().contains("matches 2 tests"));
        assert!(violation("helper", &tests).unwrap().contains("matches 0 tests"));
    }
}
