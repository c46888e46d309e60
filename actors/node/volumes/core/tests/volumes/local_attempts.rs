//! The groups that a local backup leaves out, for their size or after a failure.

use crate::samples;
use jaco_model::entity::{Coverage, Part, PartKind};
use jaco_model::local_backup::{Incarnation, OmissionReason, RepositoryKey};
use jaco_model::new_code::NewCode;
use jaco_model::{ErrorCode, Fault, Revision, WallMs};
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

fn part(name: &str) -> Part {
    let kind = PartKind::Volume(name.to_owned());
    Part { kind, service: name.into(), target: "/data".to_owned(), replica: 0 }
}

fn coverage(names: &[&str]) -> Coverage {
    let newest = jaco_fixtures::data::backup(WallMs(1), names.iter().copied().map(part).collect());
    Coverage { oldest: WallMs(1), newest, until: WallMs(2), full_backup_cause: None }
}

fn new_code() -> NewCode {
    NewCode {
        request: 1,
        previous: Revision(1),
        services: [].into(),
        reached: [].into(),
        backups: [].into(),
        omissions: Vec::new(),
        has_run: false,
        awaited_since: None,
    }
}

fn measured(record: &LocalRecord) -> LocalAttempt {
    measured_for(record, None, 5_000)
}

/// Begins an attempt on a small and busy `db`, and large `uploads` that do not change.
fn measured_for(record: &LocalRecord, code: Option<&NewCode>, uploads: u64) -> LocalAttempt {
    let group = |name: &str| DataGroup {
        key: samples::group(name),
        services: vec![name.into()],
        ..State::default().joined_group(&"shop".into(), &[])
    };
    let mut attempt =
        LocalAttempt::new(vec![group("db"), group("uploads")], record, code, WallMs(1));
    for (name, size, busy_bytes) in [("db", 200, 100), ("uploads", uploads, 0)] {
        let estimate =
            PartEstimate { size, busy_bytes, disk_available: 100_000, ..PartEstimate::default() };
        attempt.measured(&group(name), &[(part(name), estimate)]);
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

    measured(&record).finish(&mut record, Some(coverage(&["db", "uploads"])));
    assert_eq!(record.repository.backups[0].backup.time, WallMs(2));
    assert_eq!(admitted(&record), ["db", "uploads"]);

    let mut attempt = measured(&record);
    attempt.round_failed(&Fault::new(ErrorCode::NoSpace, "full"), 0, room(0));
    attempt.finish(&mut record, None);
    assert!(record.needs_prune);
    assert_eq!(admitted(&record), ["db"]);
}

#[test]
fn a_deploy_backup_that_replaces_its_predecessor_needs_a_prune() {
    let mut record = record();
    for is_repeated in [false, true] {
        let attempt = measured_for(&record, Some(&new_code()), 5_000);
        record.begin(WallMs(1));
        attempt.finish(&mut record, Some(coverage(&["db", "uploads"])));
        assert_eq!((record.repository.backups.len(), record.needs_prune), (1, is_repeated));
    }
}

#[test]
fn a_failure_after_the_snapshot_keeps_the_backup_and_needs_a_prune() {
    let mut record = record();
    let mut attempt = measured(&record);
    record.begin(WallMs(1));
    attempt.failed_after_snapshot();
    attempt.finish(&mut record, Some(coverage(&["db", "uploads"])));
    assert_eq!((record.repository.backups.len(), record.failures), (1, 0));
    assert!(record.needs_prune);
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

#[test]
fn a_foreign_writer_costs_only_the_group_of_its_volume() {
    let mut record = record();
    let mut attempt = measured(&record);
    for group in attempt.groups() {
        attempt.located(&group, vec![format!("shop_{}", group.services[0])]);
    }
    let fault = Fault::new(ErrorCode::ForeignWriter, "it may write").with_name("shop_uploads");
    attempt.round_failed(&fault, 0, room(0));
    assert_eq!(services(&attempt), ["db"]);
    attempt.finish(&mut record, Some(coverage(&["db"])));
    assert_eq!(record.repository.omissions[0].reason, OmissionReason::Failed(fault));
}

#[test]
fn a_group_that_was_left_out_once_needs_no_room_while_a_backup_has_it() {
    let mut record = record();
    measured(&record).finish(&mut record, Some(coverage(&["db", "uploads"])));
    let mut attempt = measured(&record);
    attempt.leave_out(&attempt.groups()[1], Some(OmissionReason::PauseTooLong));
    attempt.finish(&mut record, Some(coverage(&["db"])));
    for expected in [&["db", "uploads"][..], &["db"]] {
        let mut attempt = measured(&record);
        attempt.admit(room(1_000));
        assert_eq!(services(&attempt), expected);
        record.repository.backups.remove(0);
    }
}

#[test]
fn a_group_that_never_fits_causes_one_retry() {
    let mut record = record();
    for expected in [1, 0, 0] {
        let mut attempt = measured(&record);
        record.begin(WallMs(1));
        attempt.admit(room(1_000));
        attempt.finish(&mut record, Some(coverage(&["db"])));
        assert_eq!(record.failures, expected);
    }
}

#[test]
fn a_deploy_leaves_a_large_first_backup_to_the_first_retry() {
    let code = new_code();
    let size = 20 << 30;
    let room = LocalRoom { budget: 1 << 40, in_budget: 1 << 40, on_disk: 1 << 40 };
    let mut record = LocalRecord { failures: 9, ..record() };
    let mut attempt = measured_for(&record, Some(&code), size);
    assert_eq!(attempt.admit(room).growth, 200);
    attempt.finish(&mut record, Some(coverage(&["db"])));
    assert_eq!(record.repository.omissions[0].reason, OmissionReason::TooMuchNew { size });
    assert_eq!(record.failures, 1);

    let mut retry = measured_for(&record, None, size);
    retry.admit(room);
    assert!(retry.is_lengthy());
    retry.round_failed(&Fault::new(ErrorCode::BackupFailed, "a container has started"), 1, room);
    assert_eq!(services(&retry), ["db", "uploads"]);
}
