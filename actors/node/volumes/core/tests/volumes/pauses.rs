//! Tests of the budget and the healthchecks that the standby and the backups of a group share.

use jaco_kit_core::Mono;
use jaco_volumes_core::PausePurpose::{FrequentBackup, RequestedBackup, ScheduledBackup, Standby};
use jaco_volumes_core::{PausePurpose, Pauses, Share, SuspendedCheck};
use std::time::Duration;

fn check(is_ready: bool) -> SuspendedCheck {
    let interval = Duration::from_mins(5);
    SuspendedCheck { container: "c1".to_owned(), service: "db".into(), interval, is_ready }
}

fn is_admitted(pauses: &mut Pauses, purpose: PausePurpose) -> bool {
    match purpose {
        Standby => pauses.may_pause(purpose, false),
        _ => pauses.admit_backup(purpose).is_ok(),
    }
}

/// Asks for a pause every ten seconds, for 15 minutes, for each purpose in turn. Returns the seconds at
/// which the check has run, and the number of pauses.
fn pause_often(
    purposes: &[PausePurpose],
    check: &SuspendedCheck,
    fails_from_s: u64,
) -> (Vec<u64>, usize) {
    let mut pauses = Pauses::default();
    let mut runs = Vec::new();
    let mut n_pauses = 0;
    for (second, purpose) in (0..900).step_by(10).zip(purposes.iter().cycle()) {
        let now = Mono(second * 1_000);
        for container in pauses.observe_checks(vec![check.clone()], now) {
            runs.push(second);
            pauses.check_ran(container, now, second < fails_from_s);
        }
        n_pauses += usize::from(is_admitted(&mut pauses, *purpose));
    }
    (runs, n_pauses)
}

#[test]
fn a_check_that_passes_runs_once_in_its_interval_and_delays_no_pause() {
    let all = [Standby, FrequentBackup, ScheduledBackup, RequestedBackup];
    for purposes in all.chunks(1).chain([&all[..]]) {
        assert_eq!(pause_often(purposes, &check(true), u64::MAX), (vec![0, 300, 600], 90));
    }
}

#[test]
fn after_a_failure_only_one_scheduled_backup_pauses_and_each_requested_one() {
    let cases = [(Standby, 30), (FrequentBackup, 30), (ScheduledBackup, 31), (RequestedBackup, 90)];
    for (purpose, n_pauses) in cases {
        assert_eq!(pause_often(&[purpose], &check(true), 100), (vec![0, 300, 600], n_pauses));
    }
}

#[test]
fn a_container_that_is_not_ready_needs_the_result_of_docker() {
    let purposes = [Standby, FrequentBackup];
    assert_eq!(pause_often(&purposes, &check(false), u64::MAX), (Vec::new(), 0));
}

#[test]
fn a_result_of_docker_ends_the_wait_after_a_failure() {
    let mut pauses = Pauses::default();
    pauses.observe_checks(vec![check(true)], Mono(0));
    pauses.check_ran("c1".to_owned(), Mono(0), false);
    assert_eq!(
        pauses.admit_backup(FrequentBackup).unwrap_err().message,
        "the next pause waits for the healthcheck of db, which has failed and runs every 5m; a \
         shorter `healthcheck.interval` shortens this wait"
    );
    assert!(pauses.observe_checks(Vec::new(), Mono(1_000)).is_empty());
    assert_eq!(pauses.admit_backup(FrequentBackup), Ok(()));
    assert_eq!(pauses.observe_checks(vec![check(true)], Mono(2_000)), ["c1"]);
}

#[test]
fn each_purpose_may_go_ahead_of_each_failure_once() {
    let mut pauses = Pauses::default();
    for _ in 0..2 {
        pauses.observe_checks(vec![check(false)], Mono(0));
        assert_eq!([(); 2].map(|()| pauses.may_pause(Standby, true)), [true, false]);
        assert_eq!([(); 2].map(|()| is_admitted(&mut pauses, ScheduledBackup)), [true, false]);
        pauses.observe_checks(Vec::new(), Mono(0));
        assert!(is_admitted(&mut pauses, FrequentBackup));
    }
}

/// A purpose that pauses as often as it may.
struct Claimant {
    purpose: PausePurpose,
    length: Duration,
    least_interval: Duration,
    next: Mono,
    longest_interval: Duration,
    total: Duration,
}

const DAY: Duration = Duration::from_hours(24);

/// Plays a day of a standby and of `every: 1m`, whose pauses have these lengths.
fn compete(standby_ms: u64, backup_ms: u64) -> [Claimant; 2] {
    let claims = [(Standby, standby_ms, 10), (FrequentBackup, backup_ms, 60)];
    let mut claimants = claims.map(|(purpose, length_ms, least_s)| Claimant {
        purpose,
        length: Duration::from_millis(length_ms),
        least_interval: Duration::from_secs(least_s),
        next: Mono(0),
        longest_interval: Duration::ZERO,
        total: Duration::ZERO,
    });
    let mut pauses = Pauses::default();
    loop {
        let due = claimants.iter_mut().min_by_key(|claimant| claimant.next).expect("there are two");
        let now = due.next;
        if now.since(Mono(0)) >= DAY {
            return claimants;
        }
        pauses.held(due.purpose, due.length, now);
        let budgeted = pauses.share(due.purpose, now).interval_for(due.length);
        let interval = budgeted.max(due.least_interval);
        due.next = now.plus(interval);
        due.longest_interval = due.longest_interval.max(interval);
        due.total += due.length;
    }
}

#[test]
fn a_standby_and_backups_together_take_about_a_thirtieth_and_neither_starves_the_other() {
    let lengths_ms = [50, 300, 700, 1_000, 1_900, 3_000, 5_000, 10_000];
    for standby_ms in lengths_ms {
        for backup_ms in lengths_ms {
            let claimants = compete(standby_ms, backup_ms);
            let total: Duration = claimants.iter().map(|claimant| claimant.total).sum();
            // A window has a whole number of pauses, so it can show less than the true share of another.
            assert!(total <= DAY / 28, "{standby_ms} and {backup_ms} ms take {total:?}");
            for Claimant { length, least_interval, longest_interval, .. } in claimants {
                assert!(longest_interval <= least_interval.max(length * 60));
            }
        }
    }
}

#[test]
fn a_nightly_pause_counts_for_ten_minutes_and_not_against_itself() {
    let mut pauses = Pauses::default();
    pauses.held(ScheduledBackup, Duration::from_secs(40), Mono(0));
    let interval = |now| pauses.share(Standby, Mono(now)).interval_for(Duration::from_secs(1));
    assert_eq!([599_999, 600_000].map(|now| interval(now).as_secs()), [60, 30]);
    assert_eq!(pauses.share(ScheduledBackup, Mono(1)), Share::WHOLE);
}
