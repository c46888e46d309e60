//! The thinning of frequent backups, and the rules that must ignore them.

use super::{ALL_FREQUENT_KEPT, Catalog, HOURLY_FREQUENT_KEPT, History, Notes, Policy};
use crate::WallMs;
use crate::entity::{Backup, Contents, Part, PartKind};
use crate::spec::Retention;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

const FREQUENT: Notes = Notes {
    history: None,
    is_foreign: false,
    is_damaged: false,
    is_frequent: true,
    clock_offset_ms: 0,
};

fn add(catalog: &mut Catalog, time: u64, size: u64, notes: Notes) {
    let kind = PartKind::Volume("data".to_owned());
    let part = Part { kind, service: "db".into(), target: "/data".to_owned(), replica: 0 };
    let backup = Backup {
        id: time.to_string(),
        time: WallMs(time),
        size,
        added: 0,
        paused: None,
        is_verified: true,
        contents: Contents { parts: vec![part], ..Contents::default() },
    };
    let history = History { sequence: time, ..History::default() };
    catalog.insert(backup, Notes { history: Some(history), ..notes });
}

fn expired(catalog: &Catalog, now: u64) -> Vec<u64> {
    catalog.expired_frequent(WallMs(now)).iter().map(|backup| backup.time.0).collect()
}

/// Returns the time of the backup that `--at` selects.
fn selected(times: impl DoubleEndedIterator<Item = u64>, at: u64) -> Option<u64> {
    times.rev().find(|time| *time <= at)
}

#[test]
fn two_hours_stay_to_the_minute_and_a_week_to_the_hour_whenever_the_files_change() {
    // A site that is always busy, one that rests for days, and one that changes rarely.
    let sites: [fn(u64) -> bool; 3] =
        [|_| true, |minute| minute / 1_440 % 9 == 0, |minute| minute % 997 < 3];
    for has_changed in sites {
        let mut catalog = Catalog::default();
        let mut written = Vec::new();
        for minute in 0..10 * 1_440 {
            let now = minute * MINUTE;
            if has_changed(minute) {
                add(&mut catalog, now, 1, FREQUENT);
                written.push(now);
            }
            if minute % 61 != 0 {
                continue;
            }
            let gone = expired(&catalog, now);
            catalog.backups.retain(|backup| !gone.contains(&backup.time.0));
            assert!(catalog.backups.len() <= 121 + 169, "{}", catalog.backups.len());
            let minutes = (now.saturating_sub(ALL_FREQUENT_KEPT.0)..=now).step_by(600_000);
            let first_hour = now.saturating_sub(HOURLY_FREQUENT_KEPT.0) / HOUR;
            let ends_of_hours = (first_hour + 1..=now / HOUR).map(|hour| hour * HOUR - 1);
            for at in minutes.chain(ends_of_hours.take(2)) {
                let kept = catalog.backups.iter().map(|backup| backup.time.0);
                assert_eq!(selected(kept, at), selected(written.iter().copied(), at), "{now}");
            }
        }
    }
}

#[test]
fn the_first_change_after_a_quiet_month_forgets_nothing() {
    let mut catalog = Catalog::default();
    add(&mut catalog, 0, 1_000, FREQUENT);
    add(&mut catalog, 30 * DAY, 0, FREQUENT);
    assert!(expired(&catalog, 36 * DAY).is_empty());
    assert_eq!(catalog.oldest_lasting(WallMs(36 * DAY)), Some(WallMs(0)));
    assert_eq!(expired(&catalog, 37 * DAY), [0]);
    assert_eq!(catalog.oldest_lasting(WallMs(37 * DAY)), Some(WallMs(30 * DAY)));
}

#[test]
fn neither_a_damaged_backup_nor_one_of_the_future_replaces_another() {
    let mut catalog = Catalog::default();
    add(&mut catalog, MINUTE, 1, FREQUENT);
    add(&mut catalog, 2 * MINUTE, 1, FREQUENT);
    add(&mut catalog, 3 * MINUTE, 1, Notes { is_damaged: true, ..FREQUENT });
    add(&mut catalog, 400 * DAY, 1, FREQUENT);
    assert_eq!(expired(&catalog, 30 * DAY), [MINUTE]);
}

#[test]
fn scheduled_backups_outlive_the_frequent_ones_that_they_replace() {
    let mut catalog = Catalog::default();
    add(&mut catalog, MINUTE, 1, Notes::default());
    add(&mut catalog, 2 * MINUTE, 1, FREQUENT);
    add(&mut catalog, DAY, 1, Notes::default());
    assert_eq!(expired(&catalog, 8 * DAY), [2 * MINUTE]);
}

#[test]
fn frequent_backups_count_neither_for_keep_nor_for_a_shrinking() {
    let mut catalog = Catalog::default();
    add(&mut catalog, MINUTE, 1_000, Notes::default());
    for (minute, size) in [(2, 600), (3, 400)] {
        add(&mut catalog, minute * MINUTE, size, FREQUENT);
    }
    let keep = Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };
    let verdicts = Policy::new(keep, "UTC").unwrap().judge(&catalog, WallMs(HOUR));
    let reasons = verdicts.iter().flat_map(|verdict| verdict.reasons.iter().copied());
    assert_eq!(Vec::from_iter(reasons), ["last", "frequent", "frequent"]);
    let next = catalog.next_history(400, WallMs(HOUR), None);
    assert_eq!((next.sequence, next.shrank_from), (3 * MINUTE + 1, Some(1_000)));
}

#[test]
fn each_second_of_a_history_can_be_replayed_for_a_week_and_no_other() {
    let mut catalog = Catalog::default();
    // The server restarts between the minutes 29 and 32, and rests from the minute 50 on.
    for (number, minutes) in [(1, 10..30), (2, 32..51)] {
        for minute in minutes {
            add(&mut catalog, minute * MINUTE, 100, FREQUENT);
            let backup = catalog.backups.last().unwrap().clone();
            catalog.add_to_history(number, &backup.contents.parts[0], 1, &backup);
        }
    }
    add(&mut catalog, DAY, 100, FREQUENT);
    let forgotten = expired(&catalog, 6 * DAY);
    catalog.backups.retain(|backup| !forgotten.contains(&backup.time.0));
    let replay = |catalog: &Catalog, time: u64| {
        let (base, replay) = catalog.replay_to(WallMs(time), |_| true)?;
        Some([&base.id, &replay.wal_of].map(|id| id.parse::<u64>().unwrap() / MINUTE))
    };
    let replays = [9, 10, 28, 29, 31, 49, 50].map(|minute| replay(&catalog, minute * MINUTE + 1));
    let (first, second) = (Some([10, 29]), Some([32, 50]));
    assert_eq!(replays, [None, first, first, None, None, second, None]);
    assert_eq!(expired(&catalog, 7 * DAY + HOUR), [10, 29, 32].map(|minute| minute * MINUTE));

    catalog.notes.get_mut(&(50 * MINUTE).to_string()).unwrap().is_damaged = true;
    assert_eq!(replay(&catalog, 49 * MINUTE), None);
}

#[test]
fn a_replay_begins_at_a_backup_that_precedes_its_time_by_both_clocks() {
    for (clock_offset_ms, expected) in [(0, 12), (90_000, 10), (-90_000, 12)] {
        let mut catalog = Catalog::default();
        for minute in 10..15 {
            add(&mut catalog, minute * MINUTE, 100, Notes { clock_offset_ms, ..FREQUENT });
            let backup = catalog.backups.last().unwrap().clone();
            catalog.add_to_history(1, &backup.contents.parts[0], 1, &backup);
        }
        let (base, _) = catalog.replay_to(WallMs(12 * MINUTE + 1_000), |_| true).unwrap();
        assert_eq!(base.time.0 / MINUTE, expected, "{clock_offset_ms}");
        let is_covered = catalog.replay_to(WallMs(15 * MINUTE), |_| true).is_some();
        assert_eq!(is_covered, clock_offset_ms > 0, "{clock_offset_ms}");
    }
}

#[test]
fn a_frequent_backup_after_a_shrinking_is_in_doubt_too() {
    let mut catalog = Catalog::default();
    add(&mut catalog, MINUTE, 100, Notes::default());
    catalog.notes.get_mut(&MINUTE.to_string()).unwrap().history =
        Some(History { shrank_from: Some(1_000), ..History::default() });
    add(&mut catalog, 2 * MINUTE, 100, FREQUENT);
    let doubt = |accepted| catalog.shrank_from(&catalog.backups[1], accepted);
    assert_eq!((doubt(None), doubt(Some("60000"))), (Some(1_000), None));
}
