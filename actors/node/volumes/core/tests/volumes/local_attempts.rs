//! The groups that a local backup leaves out, for their size or after a failure.

use crate::samples;
use jaco_model::entity::{Coverage, Part, PartKind};
use jaco_model::local_backup::{Incarnation, RepositoryKey};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{LocalAttempt, LocalRecord, LocalRoom};
use jaco_wire::agent::PartEstimate;

fn room(bytes: u64) -> LocalRoom {
    LocalRoom { budget: 10_000, in_budget: bytes, on_disk: 100_000 }
}

fn record() -> LocalRecord {
    LocalRecord::new(RepositoryKey {
        deployment: "shop".into(),
        incarnation: Incarnation(1),
        node: "me".into(),
    })
}

/// Begins an attempt on a small and busy `db`, and large `uploads` that do not change.
fn measured(record: &LocalRecord) -> LocalAttempt {
    let group = |name: &str| DataGroup {
        key: samples::group(name),
        services: vec![name.into()],
        ..State::default().joined_group(&"shop".into(), &[])
    };
    let mut attempt =
        LocalAttempt::new(vec![group("db"), group("uploads")], record, None, WallMs(1));
    for (name, size, busy_bytes) in [("db", 200, 100), ("uploads", 5_000, 0)] {
        let kind = PartKind::Volume(name.to_owned());
        let part = Part { kind, service: name.into(), target: "/data".to_owned(), replica: 0 };
        let estimate =
            PartEstimate { size, busy_bytes, disk_available: 100_000, ..PartEstimate::default() };
        attempt.measured(&group(name), &[(part, estimate)]);
    }
    attempt
}

fn services(attempt: &LocalAttempt) -> Vec<String> {
    attempt.groups().iter().map(|group| group.services[0].to_string()).collect()
}

#[test]
fn stored_data_needs_no_room_until_a_backup_has_run_out_of_it() {
    let admitted = |record: &LocalRecord| {
        let mut attempt = measured(record);
        attempt.admit(room(1_000));
        services(&attempt)
    };
    let mut record = record();
    assert_eq!(admitted(&record), ["db"]);

    let newest = jaco_fixtures::data::backup(WallMs(1), Vec::new());
    let coverage =
        Coverage { oldest: WallMs(1), newest, until: WallMs(2), full_backup_cause: None };
    measured(&record).finish(&mut record, Some(coverage));
    assert_eq!(record.repository.backups[0].backup.time, WallMs(2));
    assert_eq!(admitted(&record), ["db", "uploads"]);

    let mut attempt = measured(&record);
    attempt.round_failed(&Fault::new(ErrorCode::NoSpace, "full"), 0, room(0));
    attempt.finish(&mut record, None);
    assert!(record.needs_prune);
    assert_eq!(admitted(&record), ["db"]);
}

#[test]
fn a_long_pause_is_repeated_once_and_then_costs_the_busiest_group() {
    let mut attempt = measured(&record());
    let overrun = Fault::new(ErrorCode::PauseTooLong, "slow");
    attempt.round_failed(&overrun, 1, room(0));
    assert_eq!(services(&attempt), ["db", "uploads"]);
    attempt.round_failed(&overrun, 1, room(0));
    assert_eq!((services(&attempt), attempt.pauses_left()), (vec!["uploads".to_owned()], 2));
}
