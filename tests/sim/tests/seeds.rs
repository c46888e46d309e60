//! Seeds that must pass: a fixed range, and those that once found a bug.

use jaco_sim::{
    BACKUP_SEEDS, Detail, Outcome, RESCUE_SEEDS, SCHEDULE_SEEDS, replay, run, run_twice,
};

/// Seeds of one test; eight tests share the processors.
const SHARD: u64 = 8;

/// Runs single-threaded, because lab tests run at the same time.
fn run_shard(shard: u64) {
    let first = 1 + shard * SHARD;
    passing(first..first + SHARD);
}

/// Runs seeds that must pass. The first must also replay; `cargo xtask sim --twice` replays all.
fn passing(seeds: impl IntoIterator<Item = u64>) -> Vec<Outcome> {
    let pass = |(index, seed)| {
        let outcome =
            if index == 0 { run_twice(seed, None) } else { run(seed, None, Detail::Hash) };
        assert!(outcome.failure.is_none(), "{}", replay(seed, None));
        outcome
    };
    seeds.into_iter().enumerate().map(pass).collect()
}

#[test]
fn seeds_1_to_8_pass() {
    run_shard(0);
}

#[test]
fn seeds_9_to_16_pass() {
    run_shard(1);
}

#[test]
fn seeds_17_to_24_pass() {
    run_shard(2);
}

#[test]
fn seeds_25_to_32_pass() {
    run_shard(3);
}

#[test]
fn seeds_33_to_40_pass() {
    run_shard(4);
}

#[test]
fn seeds_41_to_48_pass() {
    run_shard(5);
}

#[test]
fn seeds_49_to_56_pass() {
    run_shard(6);
}

#[test]
fn seeds_57_to_64_pass() {
    run_shard(7);
}

#[test]
fn rescues_drop_no_command_without_listing_it() {
    let outcomes = passing((1..=12).map(|seed| RESCUE_SEEDS + seed));
    let with_conflict = outcomes.iter().filter(|it| it.listed > 0).count();
    assert!((1..outcomes.len()).contains(&with_conflict), "{with_conflict}");
}

#[test]
fn each_time_of_a_schedule_has_one_record_and_at_most_one_start() {
    passing((1..=8).map(|seed| SCHEDULE_SEEDS + seed));
}

#[test]
fn backups_and_restores_end_and_nothing_runs_on_replaced_data() {
    let outcomes = passing((1..=6).map(|seed| BACKUP_SEEDS.start + seed));
    assert!(outcomes.iter().any(|it| it.backups > 0 && it.restores > 0));
    assert!(outcomes.iter().any(|outcome| outcome.promotions > 0));
}

/// Invariant 220 is checked only if faults last long enough to raise alerts.
#[test]
fn some_seed_begins_and_ends_an_incident() {
    assert!((1..=SHARD).any(|seed| run(seed, None, Detail::Hash).ended_incidents > 0));
}

/// Each line of the file has a seed and, as a comment, the bug that it found.
#[test]
fn seeds_that_found_something_pass() {
    let lines = include_str!("../regressions.txt").lines();
    let words = lines.map(|line| line.split('#').next().unwrap_or("").trim());
    let seeds = words.filter(|it| !it.is_empty()).map(|it| it.parse().expect("a seed"));
    assert!(!passing(seeds).is_empty(), "no seed is kept");
}
