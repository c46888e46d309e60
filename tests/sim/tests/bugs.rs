//! Checks that the simulator finds each injected bug within a few seeds.

use jaco_sim::{Bug, Detail, run};

/// A run with a bug favours the faults that expose it, so the first few seeds usually find it.
const SEEDS_MAX: u64 = 30;

#[test]
fn finds_every_injected_bug() {
    let mut missed = Vec::new();
    for bug in Bug::all() {
        let failure = |seed| Some((seed, run(seed, Some(bug), Detail::Hash).failure?.what));
        match (1..=SEEDS_MAX).find_map(failure) {
            Some((seed, what)) => println!("{} {seed}: {what}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    assert!(Bug::all().count() >= 10);
    assert!(missed.is_empty(), "not found within {SEEDS_MAX} seeds: {missed:?}");
}
