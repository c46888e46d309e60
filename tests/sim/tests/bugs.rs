//! Checks that the simulator finds each injected bug within a few seeds.

use jaco_sim::{Bug, Detail, run};

/// A run with a bug favours the faults that expose it, so the first few seeds usually find it.
const SEEDS_MAX: u64 = 30;

/// Returns the first seed that finds the bug, and the violation.
fn first_failure(bug: Bug) -> Option<(u64, String)> {
    (1..=SEEDS_MAX).find_map(|seed| Some((seed, run(seed, Some(bug), Detail::Hash).failure?.what)))
}

#[test]
fn finds_every_injected_bug() {
    let mut missed = Vec::new();
    for bug in Bug::all() {
        match first_failure(bug) {
            Some((seed, what)) => println!("{} {seed}: {what}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    assert!(Bug::all().count() >= 10);
    assert!(missed.is_empty(), "not found within {SEEDS_MAX} seeds: {missed:?}");
}

/// Another check could find the bug first, and so hide that this one never fails.
#[test]
fn a_bug_is_found_by_the_check_of_its_invariant() {
    for (bug, name) in [
        (Bug::AlwaysHealthy, "invariant 141"),
        (Bug::UnrecordedData, "invariant 29"),
        (Bug::ForgottenStarts, "invariant 211"),
        (Bug::SimultaneousHolds, "invariant 244"),
        (Bug::LostInstancesKept, "invariant 246"),
    ] {
        let failure = first_failure(bug);
        assert!(failure.as_ref().is_some_and(|(_, what)| what.contains(name)), "{failure:?}");
    }
}
