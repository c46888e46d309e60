//! The order of backups, their shrinking, and their retention.

use super::*;
use crate::entity::Contents;
use crate::spec::Retention;
use jiff::Timestamp;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

const NONE: Retention =
    Retention { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

fn backup(id: &str, time: u64, size: u64) -> Backup {
    Backup {
        id: id.to_owned(),
        time: WallMs(time),
        size,
        added: 0,
        paused: None,
        is_verified: true,
        contents: Contents::default(),
    }
}

/// Adds a backup as the agent does.
fn make(catalog: &mut Catalog, backup: Backup, is_requested: bool, accepted: Option<&str>) {
    let history = catalog.next_history(backup.size, backup.time, accepted);
    let history = Some(History { is_requested, ..history });
    catalog.insert(backup, Notes { history, ..Notes::default() });
}

fn staying(verdicts: &[Verdict<'_>]) -> String {
    let kept = verdicts.iter().filter(|verdict| !verdict.reasons.is_empty());
    kept.map(|verdict| verdict.backup.id.as_str()).collect()
}

fn staying_at_the_new_year(keep: Retention, zone: &str) -> String {
    // The first three are in one ISO week.
    let times = [
        "2025-12-29T12:00:00Z",
        "2025-12-31T12:00:00Z",
        "2026-01-02T12:00:00Z",
        "2026-01-05T12:00:00Z",
        "2026-01-05T23:10:00Z",
        "2026-01-06T01:10:00Z",
        "2026-01-06T01:20:00Z",
    ];
    let times = times.map(|text| text.parse::<Timestamp>().unwrap().as_millisecond() as u64);
    let backups = (0..times.len()).map(|index| backup(&index.to_string(), times[index], 1));
    let catalog = Catalog::of(backups.collect());
    staying(&Policy::new(keep, zone).unwrap().judge(&catalog, WallMs(times[6])))
}

#[test]
fn each_rule_keeps_the_newest_backup_of_its_last_periods() {
    let staying = |keep| staying_at_the_new_year(keep, "UTC");
    assert_eq!(staying(NONE), "6");
    assert_eq!(staying(Retention { last: 2, ..NONE }), "56");
    assert_eq!(staying(Retention { hourly: 3, ..NONE }), "346");
    assert_eq!(staying(Retention { daily: 3, ..NONE }), "246");
    assert_eq!(staying(Retention { weekly: 9, ..NONE }), "26");
    assert_eq!(staying(Retention { monthly: 9, ..NONE }), "16");
    assert_eq!(staying(Retention { last: 2, yearly: 2, ..NONE }), "156");
}

#[test]
fn days_are_those_of_the_zone() {
    assert_eq!(staying_at_the_new_year(Retention { daily: 2, ..NONE }, "Europe/Berlin"), "36");
}

#[test]
fn a_requested_backup_neither_displaces_nor_is_displaced_for_a_week() {
    let policy = Policy::new(Retention { daily: 14, ..NONE }, "UTC").unwrap();
    let mut catalog = Catalog::default();
    make(&mut catalog, backup("n", 2 * HOUR, 1), false, None);
    make(&mut catalog, backup("a", 10 * HOUR, 1), true, None);
    make(&mut catalog, backup("b", 11 * HOUR, 1), true, None);
    assert_eq!(staying(&policy.judge(&catalog, WallMs(11 * HOUR))), "nab");
    assert_eq!(staying(&policy.forecast(&catalog, WallMs(12 * HOUR))), "ab");
    assert_eq!(staying(&policy.forecast(&catalog, WallMs(7 * DAY + 2 * HOUR))), "nab");
    assert_eq!(staying(&policy.forecast(&catalog, WallMs(8 * DAY))), "b");
}

#[test]
fn a_damaged_backup_displaces_no_sound_one_and_ages() {
    let policy = Policy::new(Retention { last: 2, ..NONE }, "UTC").unwrap();
    let mut catalog = Catalog::of(vec![backup("a", 1, 1)]);
    for (id, time) in [("b", 2), ("c", 3)] {
        catalog.insert(backup(id, time, 1), Notes { is_damaged: true, ..Notes::default() });
    }
    assert_eq!(staying(&policy.forecast(&catalog, WallMs(4))), "ac");
}

#[test]
fn the_latest_backup_is_the_one_made_last_whatever_its_date() {
    let latest = |catalog: &Catalog, now| catalog.latest(WallMs(now), |_| true).unwrap().id.clone();
    let mut catalog = Catalog::of(vec![backup("old", DAY, 1), backup("old ahead", 90 * DAY, 1)]);
    assert_eq!(latest(&catalog, 2 * DAY), "old");
    assert_eq!(latest(&catalog, 0), "old ahead");
    make(&mut catalog, backup("ahead", 5 * DAY, 1), false, None);
    make(&mut catalog, backup("right", 3 * DAY, 1), false, None);
    catalog.insert(backup("other", 4 * DAY, 1), Notes { is_foreign: true, ..Notes::default() });
    for now in [0, 3 * DAY, 6 * DAY] {
        assert_eq!(latest(&catalog, now), "right");
    }
}

#[test]
fn a_shrinking_is_handed_on_until_it_is_accepted() {
    let next =
        |catalog: &Catalog, accepted| catalog.next_history(3, WallMs(9), accepted).shrank_from;
    let mut catalog = Catalog::of(vec![backup("a", 1, 100), backup("b", 2, 3), backup("c", 3, 3)]);
    assert_eq!(
        [None, Some("a"), Some("b")].map(|id| next(&catalog, id)),
        [Some(100), Some(100), None]
    );
    make(&mut catalog, backup("d", 4, 3), false, None);
    assert_eq!([None, Some("d")].map(|id| next(&catalog, id)), [Some(100), None]);
    make(&mut catalog, backup("e", 5, 3), false, Some("d"));
    assert_eq!(next(&catalog, None), None);
}
