//! The rules of `cargo xtask tidy` that keep each test in exactly one suite.

use anyhow::Result;

use super::selection::{SLOW_LIST, slow_tests};
use super::suites;
use super::targets::Target;

pub(crate) fn violations() -> Result<Vec<String>> {
    let targets = Target::all()?;
    let mut violations = Vec::from_iter(targets.iter().filter_map(target_without_suite));
    violations.extend(slow_tests()?.iter().filter_map(|name| unclear_slow_name(name, &targets)));
    Ok(violations)
}

fn target_without_suite(target: &Target) -> Option<String> {
    let Target { package, name, is_default, .. } = target;
    if *is_default || suites::of_target(name).is_some() {
        return None;
    }
    Some(format!("{package}: no suite runs the tests of {name}, which has `test = false`"))
}

/// The default suite skips each test whose name contains the given one.
fn unclear_slow_name(name: &str, targets: &[Target]) -> Option<String> {
    let tests = targets.iter().filter(|target| target.is_default).flat_map(|target| &target.tests);
    let n_skipped = tests.filter(|test| test.contains(name)).count();
    if n_skipped == 1 {
        return None;
    }
    Some(format!("{SLOW_LIST}: {name} matches {n_skipped} tests instead of one"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::targets::Kind;

    #[test]
    fn a_slow_name_must_match_exactly_one_test() {
        let targets = [Target::sample("sim", Kind::Test, "sim", &["seeds", "more_seeds"])];
        assert_eq!(unclear_slow_name("more_seeds", &targets), None);
        assert!(unclear_slow_name("seeds", &targets).unwrap().contains("matches 2 tests"));
        assert!(unclear_slow_name("helper", &targets).unwrap().contains("matches 0 tests"));
    }

    #[test]
    fn a_target_that_cargo_leaves_out_needs_a_suite() {
        let left_out =
            |name| Target { is_default: false, ..Target::sample("it", Kind::Test, name, &["a"]) };
        assert_eq!(target_without_suite(&left_out("hard_moves")), None);
        assert!(target_without_suite(&left_out("hard_new")).unwrap().contains("hard_new"));
    }
}
