//! One simulated cluster with faults for each main scenario. The tests of `jaco-sim` have many more.

#![cfg(test)]

use jaco_sim::{BACKUP_SEEDS, Detail, STANDBY_SEEDS, SYNC_SEEDS, UNDO_SEEDS, replay, run};

fn assert_passes(seed: u64) {
    assert!(run(seed, None, Detail::Hash).failure.is_none(), "{}", replay(seed, None));
}

#[test]
fn a_seed_with_deployments_keeps_the_invariants() {
    assert_passes(1);
}

#[test]
fn a_seed_with_backups_keeps_the_invariants() {
    assert_passes(BACKUP_SEEDS.start + 1);
}

#[test]
fn a_seed_with_standbys_keeps_the_invariants() {
    assert_passes(STANDBY_SEEDS.start + 1);
}

#[test]
fn a_seed_with_undos_keeps_the_invariants() {
    assert_passes(UNDO_SEEDS.start + 1);
}

#[test]
fn a_seed_with_sync_keeps_the_invariants() {
    assert_passes(SYNC_SEEDS.start);
}
