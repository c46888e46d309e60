//! Tests of the healthchecks that a source runs itself, because its pauses suspend Docker's.

use jaco_kit_core::Mono;
use jaco_volumes_core::{HealthChecks, SuspendedCheck};
use std::time::Duration;

fn check(is_ready: bool) -> SuspendedCheck {
    let interval = Duration::from_secs(300);
    SuspendedCheck { container: "c1".to_owned(), service: "db".into(), interval, is_ready }
}

/// Asks for a pause every ten seconds, for 15 minutes. Returns the seconds at which the check has run,
/// and the number of pauses.
fn pause_often(check: &SuspendedCheck, fails_from_s: u64) -> (Vec<u64>, usize) {
    let mut checks = HealthChecks::default();
    let mut runs = Vec::new();
    let mut n_pauses = 0;
    for second in (0..900).step_by(10) {
        let now = Mono(second * 1_000);
        for container in checks.observe(vec![check.clone()], now) {
            runs.push(second);
            checks.ran(container, now, second < fails_from_s);
        }
        n_pauses += usize::from(checks.awaited().is_none());
    }
    (runs, n_pauses)
}

#[test]
fn a_check_that_passes_runs_once_in_its_interval_and_delays_no_pause() {
    assert_eq!(pause_often(&check(true), u64::MAX), (vec![0, 300, 600], 90));
}

#[test]
fn pauses_end_with_the_first_failure() {
    assert_eq!(pause_often(&check(true), 100), (vec![0, 300, 600], 30));
}

#[test]
fn a_container_that_is_not_ready_needs_the_result_of_docker() {
    assert_eq!(pause_often(&check(false), u64::MAX), (Vec::new(), 0));
}

#[test]
fn a_result_of_docker_ends_the_wait_after_a_failure() {
    let mut checks = HealthChecks::default();
    checks.observe(vec![check(true)], Mono(0));
    checks.ran("c1".to_owned(), Mono(0), false);
    assert_eq!(checks.awaited(), Some(&check(true)));
    assert!(checks.observe(Vec::new(), Mono(1_000)).is_empty());
    assert_eq!(checks.awaited(), None);
    assert_eq!(checks.observe(vec![check(true)], Mono(2_000)), ["c1"]);
}
