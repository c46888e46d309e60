//! A host with each ailment, as a follower and as the leader (invariants 280 to 283).

use jaco_sim::{Detail, UNFIT_SEEDS, replay, run};

/// Runs the two seeds of the ailment at this position in the scenario's list.
fn passes(position: u64) {
    for seed in [position, position + 6].map(|offset| UNFIT_SEEDS.start + offset) {
        assert!(run(seed, None, Detail::Hash).failure.is_none(), "{}", replay(seed, None));
    }
}

#[test]
fn a_full_disk_gets_an_incident_and_no_work() {
    passes(0);
}

#[test]
fn a_hanging_disk_gets_an_incident_and_no_work() {
    passes(1);
}

#[test]
fn a_host_that_forwards_nothing_gets_an_incident_and_no_work() {
    passes(2);
}

#[test]
fn a_host_that_starts_nothing_gets_an_incident_and_no_work() {
    passes(3);
}

#[test]
fn a_clock_that_is_years_off_gets_an_incident() {
    passes(4);
}

#[test]
fn a_slow_disk_is_no_defect() {
    passes(5);
}
