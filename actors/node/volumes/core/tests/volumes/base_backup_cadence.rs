//! The times of base backups.

use jaco_kit_core::Mono;
use jaco_volumes_core::{BaseBackupCadence, WalExtent};
use std::time::Duration;

const IDLE: WalExtent = WalExtent { run: 1, point: Some(0), end: 100 };
const LONG: WalExtent = WalExtent { end: 128 << 20, ..IDLE };
const BROKEN: WalExtent = WalExtent { point: None, ..IDLE };

fn at(seconds: u64) -> Mono {
    Mono(0).plus(Duration::from_secs(seconds))
}

/// Returns the seconds until the next point, after attempts with these results and this length.
fn wait(results: &[bool], length: u64, wal: WalExtent, is_demanded: bool) -> Option<u64> {
    let mut cadence = BaseBackupCadence::default();
    for has_arrived in results {
        cadence.attempted(IDLE, *has_arrived, at(0), at(length));
    }
    (0..10_000).find(|seconds| cadence.is_due(wal, is_demanded, at(length + seconds)))
}

#[test]
fn a_long_wal_gets_points_a_minute_apart_in_a_tenth_of_the_time() {
    assert_eq!([1, 30].map(|length| wait(&[true], length, LONG, false)), [Some(60), Some(270)]);
}

#[test]
fn a_short_wal_gets_a_point_after_an_hour_unless_it_is_idle() {
    let short = WalExtent { end: LONG.end - 1, ..IDLE };
    assert_eq!([short, IDLE].map(|wal| wait(&[true], 1, wal, false)), [Some(3_600), None]);
    assert_eq!(wait(&[], 0, short, false), None, "a new daemon continues the point");
}

#[test]
fn a_new_run_waits_for_nothing_and_a_gap_only_briefly() {
    assert_eq!(wait(&[false; 3], 30, WalExtent { run: 2, ..BROKEN }, false), Some(0));
    assert_eq!([1, 30].map(|length| wait(&[true], length, BROKEN, false)), [Some(10), Some(30)]);
    assert_eq!(wait(&[true], 1, IDLE, true), Some(10));
}

#[test]
fn failures_lengthen_the_wait_until_a_point_arrives() {
    let waits = [1, 3, 9].map(|count| wait(&vec![false; count], 1, BROKEN, false));
    assert_eq!(waits, [10, 40, 300].map(Some));
    assert_eq!(wait(&[false, false, true], 1, BROKEN, false), Some(10));
}

#[test]
fn a_point_that_was_given_up_is_replaced_although_the_standby_still_has_it() {
    let mut cadence = BaseBackupCadence::default();
    cadence.give_up_point();
    assert!(cadence.is_due(IDLE, false, at(0)));
    cadence.attempted(IDLE, true, at(0), at(1));
    assert!(!cadence.is_due(IDLE, false, at(100)));
}
