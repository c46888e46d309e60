//! The times of frequent backups, their maintenance, and the record that they leave.

use jaco_model::entity::{Coverage, FrequentBackups, Stretch};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_volumes_core::{FrequentAttempt, FrequentTimes, Share, due_maintenance};
use jaco_wire::agent::MaintenanceLevel;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

const EACH_MINUTE: FrequentTimes =
    FrequentTimes { every: Millis(MINUTE), max_pause: Millis::secs(10), offset: None };

fn success(began_at: u64) -> FrequentAttempt {
    let time = WallMs(began_at);
    let newest = jaco_fixtures::data::backup(time, Vec::new());
    FrequentAttempt {
        began_at: time,
        length: Millis::secs(2),
        pause: Some(Millis(100)),
        share: Share::WHOLE,
        maintenance: MaintenanceLevel::None,
        coverage: Some(Coverage {
            oldest: WallMs(0),
            newest,
            until: time,
            full_backup_cause: None,
        }),
        fault: None,
    }
}

fn failure(began_at: u64, code: ErrorCode) -> FrequentAttempt {
    let fault = Some(Fault::new(code, "it has failed"));
    FrequentAttempt { coverage: None, pause: None, fault, ..success(began_at) }
}

/// Makes the attempts of a time span as a node does, and returns the record after each.
fn play(
    until: u64,
    attempt: impl Fn(u64, MaintenanceLevel) -> FrequentAttempt,
) -> Vec<(MaintenanceLevel, FrequentBackups)> {
    let mut records = Vec::<(MaintenanceLevel, FrequentBackups)>::new();
    let mut now = WallMs(0);
    loop {
        let last = records.last().map(|(_, record)| record);
        now = EACH_MINUTE.next_at(last, now);
        if now.0 >= until {
            return records;
        }
        let maintenance = due_maintenance(last, now);
        let made = FrequentAttempt { maintenance, ..attempt(now.0, maintenance) };
        now = now.after(made.length);
        records.push((maintenance, EACH_MINUTE.after(last, made)));
    }
}

fn count(records: &[(MaintenanceLevel, FrequentBackups)], level: MaintenanceLevel) -> usize {
    records.iter().filter(|(done, _)| *done == level).count()
}

#[test]
fn two_days_have_a_backup_each_minute_a_thinning_each_hour_and_one_prune() {
    let records = play(48 * HOUR, |now, _| success(now));
    assert_eq!(records.len(), 48 * 60);
    assert_eq!(count(&records, MaintenanceLevel::Thin), 47);
    assert_eq!(count(&records, MaintenanceLevel::Prune), 1);
    assert!(records.iter().all(|(_, record)| record.stretch.is_none()));
}

#[test]
fn pauses_keep_to_their_share_and_to_a_hundredth_if_they_overrun() {
    let long =
        play(HOUR, |now, _| FrequentAttempt { pause: Some(Millis::secs(3)), ..success(now) });
    assert_eq!(long.len(), 40);
    let stretch = Stretch { interval: Millis::secs(90), pause: Some(Millis::secs(3)) };
    assert_eq!(long[0].1.stretch, Some(stretch));
    assert_eq!(play(HOUR, |now, _| failure(now, ErrorCode::PauseTooLong)).len(), 4);
}

#[test]
fn a_slow_upload_stretches_the_interval_and_leaves_no_backlog() {
    let records = play(10 * MINUTE, |now, _| match now {
        0 => FrequentAttempt { length: Millis(450_000), ..success(now) },
        _ => success(now),
    });
    assert_eq!(records[0].1.stretch, Some(Stretch { interval: Millis(450_000), pause: None }));
    let starts = Vec::from_iter(records.iter().map(|(_, record)| record.attempted_at.0 / 1_000));
    assert_eq!(starts, [0, 450, 510, 570]);
}

#[test]
fn an_hour_without_the_target_alarms_after_fifteen_minutes_and_keeps_the_coverage() {
    let outage = 10 * MINUTE..70 * MINUTE;
    let records = play(71 * MINUTE, |now, _| {
        if outage.contains(&now) {
            failure(now, ErrorCode::TargetUnavailable)
        } else {
            success(now)
        }
    });
    for (minute, (_, record)) in records.iter().enumerate() {
        assert_eq!(record.alarming_failure().is_some(), (25..70).contains(&minute), "{minute}");
        let until = record.coverage.as_ref().unwrap().until.0 / MINUTE;
        assert_eq!(until as usize, if (10..70).contains(&minute) { 9 } else { minute });
    }
    assert_eq!(records[70].0, MaintenanceLevel::Thin, "it picks up the packs of the failures");
}

#[test]
fn a_failed_prune_is_repeated_each_five_minutes_but_known_damage_causes_none() {
    for (code, n_prunes) in [(ErrorCode::TargetUnavailable, 6 * 12), (ErrorCode::BackupInvalid, 1)]
    {
        let records = play(30 * HOUR, |now, maintenance| {
            let fault = (maintenance != MaintenanceLevel::None).then(|| Fault::new(code, "no"));
            FrequentAttempt { fault, ..success(now) }
        });
        assert_eq!(count(&records, MaintenanceLevel::Prune), n_prunes);
        let is_shown = |record: &FrequentBackups| record.maintenance_fault.is_some();
        assert!(records.iter().all(|(_, record)| is_shown(record) && record.failure.is_none()));
    }
}

#[test]
fn a_clock_that_is_set_back_delays_nothing() {
    let future = FrequentAttempt { maintenance: MaintenanceLevel::Thin, ..success(HOUR) };
    let last = EACH_MINUTE.after(None, future);
    assert_eq!(EACH_MINUTE.next_at(Some(&last), WallMs(5)), WallMs(5));
    assert_ne!(due_maintenance(Some(&last), WallMs(5)), MaintenanceLevel::None);
}

#[test]
fn a_replica_keeps_to_its_own_time_of_each_interval() {
    let second = FrequentTimes { offset: Some(Millis::secs(20)), ..EACH_MINUTE };
    assert_eq!(second.next_at(None, WallMs(HOUR)), WallMs(HOUR + 20_000));
    let last = second.after(None, success(HOUR + 20_300));
    assert_eq!(second.next_at(Some(&last), WallMs(HOUR + 25_000)), WallMs(HOUR + 80_000));
    assert!(second.next_at(Some(&last), WallMs(HOUR + 80_010)) <= WallMs(HOUR + 80_010));
}

#[test]
fn only_full_backups_of_postgres_in_a_row_stretch_the_interval() {
    let full = |now| {
        let mut attempt = FrequentAttempt { pause: Some(Millis::secs(3)), ..success(now) };
        attempt.coverage.as_mut().unwrap().full_backup_cause = Some("it has restarted".to_owned());
        attempt
    };
    let records = play(HOUR, |now, _| if now < 2 * MINUTE { full(now) } else { success(now) });
    let times = Vec::from_iter(records.iter().map(|(_, record)| record.attempted_at.0 / 1_000));
    assert_eq!(times[..4], [0, 60, 150, 210]);
}

#[test]
fn maintenance_that_the_target_has_failed_is_repeated_after_five_minutes() {
    let due_after = |code, minutes| {
        let fault = Some(Fault::new(code, "as reported"));
        let failed = FrequentAttempt { maintenance: MaintenanceLevel::Thin, fault, ..success(0) };
        due_maintenance(Some(&EACH_MINUTE.after(None, failed)), WallMs(minutes * MINUTE))
    };
    assert_eq!(due_after(ErrorCode::NoSpace, 4), MaintenanceLevel::None);
    assert_eq!(due_after(ErrorCode::NoSpace, 5), MaintenanceLevel::Thin);
    assert_eq!(due_after(ErrorCode::BackupInvalid, 5), MaintenanceLevel::None);
}
