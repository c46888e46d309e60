//! Tests of the secret settings, and of the cluster's backup schedule.

use crate::fixture::Harness;
use jaco_fixtures::{START, data};
use jaco_model::command::{Command, DataChange, IncidentChange};
use jaco_model::entity::{NodeFacts, NodeStatus, SecretSetting};
use jaco_model::{ContentId, ErrorCode, WallMs, level};
use jaco_queries::{due_cluster_backup, live_content};
use jaco_reports::{cluster_backup_status, settings_with_credentials, shown_settings};
use jaco_state::State;
use proptest::prelude::*;
use std::sync::Arc;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const SCHEDULE: &str = "backup.schedule=@hourly backup.to=nas recovery_key=age1";

fn cluster() -> Harness {
    let level = level::NEWEST;
    let mut harness = Harness::initialised();
    let facts = Box::new(NodeFacts { version: level::first_version(level), ..Default::default() });
    let report = Command::ReportNode { node: "n1".into(), status: NodeStatus::Ready, facts };
    let target = data::change(DataChange::StoreTarget(data::target("nas")));
    for command in [report, Command::raise_level(level), target] {
        harness.run(command).expect("the command is accepted");
    }
    harness
}

fn scheduled() -> Harness {
    let mut harness = cluster();
    harness.run(change(SCHEDULE)).expect("the schedule is accepted");
    harness
}

/// Parses `KEY=VALUE`, `KEY-`, and `KEY:CONTENT` for a secret setting.
fn change(line: &str) -> Command {
    let pairs =
        |separator: char| line.split(' ').filter_map(move |word| word.split_once(separator));
    let set = pairs('=').map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let remove =
        line.split(' ').filter_map(|word| word.strip_suffix('-')).map(Into::into).collect();
    let secrets = Vec::from_iter(pairs(':').map(|(key, content)| SecretSetting {
        key: key.to_owned(),
        type_name: "webhook".to_owned(),
        content: ContentId::new(content),
        updated_at: WallMs(0),
        failure: None,
    }));
    if secrets.is_empty() {
        Command::ChangeSettings { set, remove }
    } else {
        Command::ChangeSecretSettings { set, remove, secrets }
    }
}

/// Sets the clock, and returns the backup that is due. Both times count from the start.
fn due_at(harness: &mut Harness, time: u64) -> Option<u64> {
    harness.clock = time;
    due_cluster_backup(&harness.state, WallMs(START + time)).map(|due| due.0 - START)
}

fn report(harness: &mut Harness, due: u64, failure: Option<&str>) {
    let failure = failure.map(str::to_owned);
    let command =
        Command::ReportClusterBackup { node: "n1".into(), due: WallMs(START + due), failure };
    harness.run(command).expect("a report is never refused");
}

#[test]
fn a_secret_setting_holds_its_content_and_the_same_value_is_no_change() {
    let mut harness = cluster();
    harness.run(change("notify.ops:a acme_ca_root:b")).unwrap();
    let event = harness.state.audit().next_back().unwrap();
    assert_eq!(event.payload["settings"], "notify.ops=(webhook) acme_ca_root=(webhook)");
    assert_eq!(settings_with_credentials(&harness.state).count(), 1);
    assert!(harness.apply(change("notify.ops:a")).events.is_empty());
    let reopened = State::from_sections(&harness.state.to_sections()).unwrap();
    assert_eq!(reopened.secret_settings, harness.state.secret_settings);
    harness.run(change("notify.ops:c acme_ca_root-")).unwrap();
    let is_live = |id| live_content(&harness.state).contains(&ContentId::new(id));
    assert_eq!(["a", "b", "c"].map(is_live), [false, false, true]);
}

#[test]
fn a_refused_change_changes_nothing() {
    let mut harness = cluster();
    for number in 0..SecretSetting::PER_KIND_MAX {
        harness.run(change(&format!("notify.n{number}:a"))).unwrap();
    }
    let before = shown_settings(&harness.state);
    for (line, field) in [
        ("notify.more:a", "notify.more"),
        ("notify.n0=plain", "notify.n0"),
        ("history_limit=0", "history_limit"),
        ("backup.schedule=@daily recovery_key=age1", "backup.to"),
        ("backup.schedule=@daily recovery_key=age1 backup.to=absent", "backup.to"),
        ("backup.schedule=@daily backup.to=nas", "backup.schedule"),
    ] {
        let fault = harness.run(change(&format!("acme_eab:a rebalance=off {line}"))).unwrap_err();
        assert_eq!((fault.code, fault.detail("field")), (ErrorCode::ValidationFailed, Some(field)));
        assert_eq!(shown_settings(&harness.state), before, "{line}");
    }
    harness.run(change("notify.more:a notify.n0- notify.n1:b acme_dns.zone:a")).unwrap();
}

#[test]
fn the_schedule_holds_its_target_and_its_key() {
    let mut harness = scheduled();
    let removal = || data::change(DataChange::RemoveTarget { name: "nas".to_owned() });
    assert_eq!(harness.run(removal()).unwrap_err().code, ErrorCode::InUse);
    harness.run(change("recovery_key-")).unwrap_err();
    harness.run(change("backup.to-")).unwrap_err();
    harness.run(change("backup.schedule-")).unwrap();
    harness.run(removal()).unwrap();
    report(&mut harness, HOUR, None);
    assert!(harness.state.cluster_backups.is_empty());
}

#[test]
fn a_failed_backup_is_repeated_and_one_makes_up_for_all() {
    let harness = &mut scheduled();
    assert_eq!(due_at(harness, HOUR - 1), None);
    assert_eq!(due_at(harness, 3 * HOUR + MINUTE), Some(3 * HOUR));
    report(harness, 3 * HOUR, Some("full"));
    assert_eq!(due_at(harness, 3 * HOUR + 10 * MINUTE), None);
    assert_eq!(due_at(harness, 3 * HOUR + 12 * MINUTE), Some(3 * HOUR));
    report(harness, 3 * HOUR, Some("full"));
    harness.run(change("backup.keep=3")).unwrap();
    assert_eq!(due_at(harness, 3 * HOUR + 13 * MINUTE), Some(3 * HOUR));
    report(harness, 3 * HOUR, None);
    report(harness, 3 * HOUR, Some("from a deposed leader"));
    assert_eq!(cluster_backup_status(&harness.state).unwrap().failure, None);
    assert_eq!(due_at(harness, 4 * HOUR - 1), None);
}

#[test]
fn a_drill_takes_no_backup() {
    let is_due = |paused, epoch| {
        let mut harness = scheduled();
        let cluster = Arc::make_mut(harness.state.cluster.as_mut().unwrap());
        cluster.paused = paused;
        cluster.epoch = epoch;
        due_at(&mut harness, HOUR).is_some()
    };
    assert_eq!([is_due(false, 1), is_due(true, 1), is_due(false, 2)], [true, false, false]);
}

proptest! {
    #[test]
    fn late_reports_neither_repeat_a_backup_nor_drop_one(
        steps in prop::collection::vec((1..90_u64, 0..3_u64, any::<bool>()), 0..12),
    ) {
        let harness = &mut scheduled();
        let mut newest = 0;
        for (minutes, hours_late, has_failed) in steps {
            harness.clock += minutes * MINUTE;
            let due = (harness.clock / HOUR).saturating_sub(hours_late) * HOUR;
            report(harness, due, has_failed.then_some("full"));
            if !has_failed {
                newest = newest.max(due);
            }
        }
        let time = harness.clock + 10 * MINUTE;
        let latest = time / HOUR * HOUR;
        prop_assert_eq!(due_at(harness, time), (latest > newest).then_some(latest));
    }
}

#[test]
fn the_failure_of_a_heartbeat_belongs_to_its_value() {
    let mut harness = cluster();
    let fail = |content: &str| {
        let (content, failure) = (ContentId::new(content), Some("404".to_owned()));
        Command::ChangeIncidents {
            changes: vec![IncidentChange::RecordHeartbeat { content, failure }],
        }
    };
    for (command, is_failing) in [
        (change("heartbeat:a"), false),
        (fail("a"), true),
        (change("heartbeat:a"), true),
        (change("heartbeat:b"), false),
        (fail("a"), false),
    ] {
        harness.run(command).unwrap();
        assert_eq!(harness.state.heartbeat().unwrap().failure.is_some(), is_failing);
    }
}

#[test]
fn a_restore_keeps_the_channels_and_drops_the_heartbeat() {
    let mut harness = cluster();
    harness.run(change("heartbeat:a notify.ops:a")).unwrap();
    let Command::Restore(mut restore) = crate::traffic::entry::restore() else { unreachable!() };
    restore.content = [ContentId::new("a")].into();
    harness.run(Command::Restore(restore)).unwrap();
    assert_eq!(Vec::from_iter(harness.state.secret_settings.keys()), ["notify.ops"]);
}
