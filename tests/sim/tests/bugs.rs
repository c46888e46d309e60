//! Checks that the simulator finds each injected bug within a few hundred seeds.

use jaco_sim::{Bug, Sweep, sweep};
use std::collections::BTreeMap;

/// Each bug must be found within this many seeds.
const SEEDS_MAX: u64 = 600;

/// One line per bug, with a seed that found it. Other seeds are tried only if that one no longer
/// does, for example after a change to the simulator. `UPDATE_GOLDEN=1` records the new seeds.
const KNOWN: &str = include_str!("../injected_bugs.txt");

#[test]
fn finds_every_injected_bug() {
    let found: BTreeMap<&str, (u64, String)> = Bug::all().filter_map(find).collect();
    let missed: Vec<&str> =
        Bug::all().map(Bug::name).filter(|name| !found.contains_key(name)).collect();
    for (name, (seed, what)) in &found {
        println!("{name} {seed} # {what}");
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let lines: String =
            found.iter().map(|(name, (seed, _))| format!("{name} {seed}\n")).collect();
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/injected_bugs.txt"), lines).unwrap();
    }
    assert!(Bug::all().count() >= 10);
    assert!(missed.is_empty(), "not found within {SEEDS_MAX} seeds: {missed:?}");
}

fn find(bug: Bug) -> Option<(&'static str, (u64, String))> {
    let known = known_seed(bug.name()).filter(|seed| (1..=SEEDS_MAX).contains(seed));
    let found = known.and_then(|seed| search(bug, seed, 1)).or_else(|| search(bug, 1, SEEDS_MAX));
    Some((bug.name(), found?))
}

fn known_seed(name: &str) -> Option<u64> {
    let mut lines = KNOWN.lines().map(|line| line.split_whitespace());
    lines.find_map(|mut words| (words.next()? == name).then(|| words.next()?.parse().ok())?)
}

/// Returns the first seed in the range that fails with `bug`, and its message.
fn search(bug: Bug, first: u64, seeds: u64) -> Option<(u64, String)> {
    let of = Sweep { first, seeds, bug: Some(bug), twice: false, keep_going: false };
    let outcome = sweep(of, |_| {}).into_iter().next()?;
    let what = outcome.failure.expect("only failures are returned").what;
    Some((outcome.seed, what.lines().next().unwrap_or_default().to_owned()))
}
