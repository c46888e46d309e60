//! Seeds that must pass: a fixed range, and those that once found a bug.

use jaco_sim::{BACKUP_SEEDS, Detail, RESCUE_SEEDS, SCHEDULE_SEEDS, replay, run, run_twice};

/// Seeds of one test; eight tests share the processors.
const SHARD: u64 = 8;

/// Runs single-threaded, because lab tests run at the same time.
fn run_shard(shard: u64) {
    let first = 1 + shard * SHARD;
    (first..first + SHARD).for_each(assert_passes);
}

fn assert_passes(seed: u64) {
    assert!(run_twice(seed, None).failure.is_none(), "{}", replay(seed, None));
}

#[test]
fn seeds_1_to_8_pass_and_replay() {
    run_shard(0);
}

#[test]
fn seeds_9_to_16_pass_and_replay() {
    run_shard(1);
}

#[test]
fn seeds_17_to_24_pass_and_replay() {
    run_shard(2);
}

#[test]
fn seeds_25_to_32_pass_and_replay() {
    run_shard(3);
}

#[test]
fn seeds_33_to_40_pass_and_replay() {
    run_shard(4);
}

#[test]
fn seeds_41_to_48_pass_and_replay() {
    run_shard(5);
}

#[test]
fn seeds_49_to_56_pass_and_replay() {
    run_shard(6);
}

#[test]
fn seeds_57_to_64_pass_and_replay() {
    run_shard(7);
}

#[test]
fn rescues_drop_no_command_without_listing_it() {
    let outcomes = Vec::from_iter((1..=12).map(|seed| run_twice(RESCUE_SEEDS + seed, None)));
    for outcome in &outcomes {
        assert!(outcome.failure.is_none(), "{}", replay(outcome.seed, None));
    }
    let with_conflict = outcomes.iter().filter(|it| it.listed > 0).count();
    assert!((1..outcomes.len()).contains(&with_conflict), "{with_conflict}");
}

#[test]
fn each_time_of_a_schedule_has_one_record_and_at_most_one_start() {
    (1..=8).for_each(|seed| assert_passes(SCHEDULE_SEEDS + seed));
}

#[test]
fn backups_and_restores_end_and_nothing_runs_on_replaced_data() {
    let outcomes = Vec::from_iter((1..=6).map(|seed| run_twice(BACKUP_SEEDS.start + seed, None)));
    for outcome in &outcomes {
        assert!(outcome.failure.is_none(), "{}", replay(outcome.seed, None));
    }
    assert!(outcomes.iter().any(|it| it.backups > 0 && it.restores > 0));
}

/// Invariant 220 is checked only if faults last long enough to raise alerts.
#[test]
fn some_seed_begins_and_ends_an_incident() {
    assert!((1..=SHARD).any(|seed| run(seed, None, Detail::Hash).ended_incidents > 0));
}

/// Each line of the file has a seed and, as a comment, the bug that it found.
#[test]
fn seeds_that_found_something_pass() {
    let mut count = 0;
    for line in include_str!("../regressions.txt").lines() {
        let words = line.split('#').next().unwrap_or("").trim();
        if words.is_empty() {
            continue;
        }
        let seed = words.parse().expect("a seed");
        assert_passes(seed);
        count += 1;
    }
    assert!(count > 0, "no seed is kept");
}
