//! Starts backups, and keeps their results in the records of their groups.

use super::{audit, begin, check_idle, find, store, targets};
use crate::apply::deploy::schedule::stale;
use crate::apply::{Tx, events};
use crate::rules::data::backup_times::backup_retry_at;
use crate::rules::data::data_group::DataGroup;
use crate::{State, host_of};
use jaco_model::command::{Maintenance, Reply};
use jaco_model::entity::{
    AuditType, Backup, DataOperation, DataPhase, DataWork, Deployment, Failures, FrequentBackups,
    GroupKey, GroupRecord,
};
use jaco_model::local_backup::LocalBackupRequest;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs, level};

pub(in crate::apply) fn start_now(tx: &mut Tx<'_>, key: &GroupKey) -> Result<u64, Fault> {
    let group = find(tx, key)?;
    if !tx.rights().privileged {
        tx.state.check_unprivileged_backup(&group)?;
    }
    check_idle(tx.state, key)?;
    let id = start(tx, &group)?;
    skip_to_now(tx, key);
    audit(tx, AuditType::VolumeBackup, key, &[]);
    Ok(id)
}

/// Records a request for a local backup, and returns its id. It runs no command, so it needs no privilege.
pub(super) fn request_local(tx: &mut Tx<'_>, key: &GroupKey) -> Result<u64, Fault> {
    let group = find(tx, key)?;
    if !tx.state.gets_local_backups(&group) {
        return Err(no_target(key));
    }
    if tx.state.is_paused() {
        return Err(Fault::new(
            ErrorCode::Conflict,
            "the cluster is paused, so it takes no backups",
        ));
    }
    check_idle(tx.state, key)?;
    let node = node_with_data(tx.state, &group)?.clone();
    let deployment = tx.state.deployments.get(&key.deployment).ok_or_else(|| not_started(key))?;
    let mut deployment = Deployment::clone(deployment);
    let id = tx.unique_number();
    let requests = &mut deployment.backup_requests;
    if requests.len() >= State::LOCAL_REQUESTS_KEPT {
        requests.remove(0);
    }
    requests.push(LocalBackupRequest { id, group: key.clone(), node, at: tx.now });
    tx.state.put(deployment);
    audit(tx, AuditType::VolumeBackup, key, &[]);
    Ok(id)
}

/// Starts the backup for a time of the schedule, or a retry. A backup that cannot start counts as
/// failed.
pub(super) fn start_due(
    tx: &mut Tx<'_>,
    key: &GroupKey,
    time: Option<WallMs>,
) -> Result<(), Fault> {
    let group = find(tx, key)?;
    check_idle(tx.state, key)?;
    if due_at(tx.state, &group, time).is_none_or(|due| due > tx.now) {
        return Err(stale(format!("no backup of {key} is due")));
    }
    if let Err(fault) = start(tx, &group) {
        events::backup_not_started(tx, key, &fault);
        record_failure(tx, key, fault);
    }
    skip_to_now(tx, key);
    Ok(())
}

/// Starts a backup of data that has just replaced that of all earlier ones, if the group has backups.
pub(super) fn start_after_switch(tx: &mut Tx<'_>, key: &GroupKey) {
    let Some(group) = tx.state.group(key).filter(|group| group.backup.is_some()) else { return };
    if let Err(fault) = start(tx, &group) {
        events::backup_not_started(tx, key, &fault);
        record_failure(tx, key, fault);
    }
}

/// Returns `time` unless the schedule is past it, and without one the time of the next retry.
fn due_at(state: &State, group: &DataGroup, time: Option<WallMs>) -> Option<WallMs> {
    group.backup.as_ref()?;
    let record = state.data_groups.get(&group.key)?;
    match time {
        Some(time) if time > record.done_until => Some(time),
        Some(_) => None,
        None => backup_retry_at(state, record),
    }
}

fn start(tx: &mut Tx<'_>, group: &DataGroup) -> Result<u64, Fault> {
    let key = &group.key;
    let backup = group.backup.as_ref().ok_or_else(|| no_target(key))?;
    tx.state.check_target_writable(&backup.to)?;
    let node = node_with_data(tx.state, group)?;
    Ok(begin(tx, key, &backup.to, node, DataWork::Backup(None)))
}

/// Returns the node that can back a group up now.
fn node_with_data<'a>(state: &State, group: &'a DataGroup) -> Result<&'a NodeId, Fault> {
    let key = &group.key;
    let node = group.node.as_ref().ok_or_else(|| not_started(key))?;
    if state.restore_locking_group(key).is_some() {
        return Err(not_started(key));
    }
    if !state.is_alive(node) {
        return Err(node_lost(state, key, node));
    }
    Ok(node)
}

fn no_target(key: &GroupKey) -> Fault {
    let fault = Fault::new(ErrorCode::NotFound, format!("{key} has no backup target"));
    let place = key.owner().place_in_file();
    let hint = format!("add `x-jaco: {{backup: {{to: TARGET}}}}` to the {place}, and apply");
    fault.about_backup().with_name(key).with("hint", hint)
}

fn not_started(key: &GroupKey) -> Fault {
    let message = format!("{key} has not started yet, so no node has its data");
    Fault::new(ErrorCode::BackupFailed, message)
}

fn node_lost(state: &State, key: &GroupKey, node: &NodeId) -> Fault {
    let host = host_of(state, node);
    let fate = if state.nodes.contains_key(node) { "is down" } else { "was removed" };
    let message = format!("the data of {key} is on {host}, which {fate}");
    let restore = state.command_for_group("restore", key);
    let hint = format!("bring {host} back, or run `{restore} --node HOST`");
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint)
}

/// Makes one attempt count for all the times that have come.
fn skip_to_now(tx: &mut Tx<'_>, key: &GroupKey) {
    let now = tx.now;
    update(tx, key, |record| record.done_until = record.done_until.max(now));
}

/// Records a whole backup. It counts also if its operation has failed meanwhile, because it is in
/// the repository, and one that has shrunk must suspend forgetting.
pub(super) fn succeed(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    backup: &Backup,
    maintenance: &Maintenance,
) {
    let key = &operation.group;
    let now = tx.now;
    targets::record_repository(tx, &operation.target, key.to_string());
    let is_open = !operation.phase.has_ended();
    if is_open {
        let work = DataWork::Backup(Some(backup.clone()));
        store(
            tx,
            DataOperation {
                work,
                phase: DataPhase::Succeeded,
                changed_at: now,
                ..operation.clone()
            },
        );
    }
    events::backups_forgotten(tx, operation, &maintenance.forgotten);
    let target = tx.state.group(key).and_then(|group| group.backup).map(|backup| backup.to);
    let last = tx.state.data_groups.get(key).and_then(|record| record.last_backup.as_ref());
    let is_newest = is_open || last.is_none_or(|last| last.time < backup.time);
    if !is_newest || target.as_ref() != Some(&operation.target) {
        return;
    }
    update(tx, key, |record| {
        record.last_backup = Some(backup.clone());
        record.failures = None;
        record.shrank_from = record.shrank_from.max(maintenance.shrank_from);
        record.maintenance_fault.clone_from(&maintenance.fault);
        record.forgotten.clone_from(&maintenance.forgotten);
        if maintenance.is_checked {
            record.maintained_at = Some(now);
        }
    });
}

/// Stores the outcome of a frequent backup, unless the group has another node, target or no `every` by
/// now. It makes no event, because there is one each minute.
pub(super) fn record_frequent(
    tx: &mut Tx<'_>,
    node: &NodeId,
    key: &GroupKey,
    target: &str,
    progress: &FrequentBackups,
) {
    let Some(group) = tx.state.group(key) else { return };
    let is_wanted =
        group.backup.is_some_and(|backup| backup.to == target && backup.every.is_some());
    if !is_wanted || group.node.as_ref() != Some(node) {
        return;
    }
    if progress.coverage.is_some() {
        targets::record_repository(tx, target, key.to_string());
    }
    if tx.state.data_groups.get(key).is_some_and(|record| shows_recovery(record, progress)) {
        record_remedy(tx, key);
    }
    update(tx, key, |record| record.frequent = Some(progress.clone()));
}

/// Returns true if a frequent backup suggests that the cause of a failed backup has gone.
///
/// Frequent backups may work all along, as when only a dump is too large for the target. Their mere
/// success therefore counts only after the first failure, or that dump would be made each minute.
fn shows_recovery(record: &GroupRecord, progress: &FrequentBackups) -> bool {
    let (Some(failures), Some(coverage)) = (&record.failures, &progress.coverage) else {
        return false;
    };
    if progress.failure.is_some() || progress.attempted_at < failures.at {
        return false;
    }
    let had_failed = record.frequent.as_ref().is_some_and(|last| last.failure.is_some());
    // Without changed files it writes nothing, and so succeeds also on a full target.
    let has_written = coverage.newest.time > failures.at;
    had_failed || (has_written && failures.count == 1 && failures.fault.is_about_backup_target())
}

/// Lets the failed backups to a target be repeated, which has just been added again.
pub(super) fn record_remedy_of_target(tx: &mut Tx<'_>, target: &str) {
    let failing = tx.state.data_groups.values().filter(|record| record.failures.is_some());
    let mut groups = Vec::from_iter(failing.filter_map(|record| tx.state.group(&record.key)));
    groups.retain(|group| group.backup.as_ref().is_some_and(|backup| backup.to == target));
    for group in groups {
        record_remedy(tx, &group.key);
    }
}

fn record_remedy(tx: &mut Tx<'_>, key: &GroupKey) {
    if tx.state.feature_level() < level::PROMPT_RETRIES {
        return;
    }
    let now = tx.now;
    update(tx, key, |record| {
        if let Some(failures) = &mut record.failures {
            failures.remedied_at.get_or_insert(now);
        }
    });
}

/// Records damage in a repository, if a group is backed up to it. The next backup judges it anew.
pub(super) fn record_damage(tx: &mut Tx<'_>, target: &str, repository: &str, fault: &Fault) {
    let key = tx.state.data_groups.keys().find(|key| key.to_string() == repository);
    let Some(group) = key.and_then(|key| tx.state.group(key)) else { return };
    if group.backup.is_some_and(|backup| backup.to == target) {
        update(tx, &group.key, |record| record.maintenance_fault = Some(fault.clone()));
    }
}

pub(super) fn record_failure(tx: &mut Tx<'_>, key: &GroupKey, mut fault: Fault) {
    fault.remove_output();
    let at = tx.now;
    update(tx, key, |record| {
        let count = record.failures.as_ref().map_or(1, |failures| failures.count.saturating_add(1));
        record.failures = Some(Failures { count, at, fault, remedied_at: None });
    });
}

pub(super) fn acknowledge(tx: &mut Tx<'_>, key: &GroupKey) -> Result<Reply, Fault> {
    find(tx, key)?;
    if let Some(size) = tx.state.data_groups.get(key).and_then(|record| record.shrank_from) {
        update(tx, key, |record| record.shrank_from = None);
        audit(tx, AuditType::VolumeBackupAcknowledge, key, &[("shrank_from", size.to_string())]);
    }
    Ok(Reply::Done)
}

fn update(tx: &mut Tx<'_>, key: &GroupKey, change: impl FnOnce(&mut GroupRecord)) {
    let Some(record) = tx.state.data_groups.get(key) else { return };
    let mut record = GroupRecord::clone(record);
    change(&mut record);
    if tx.state.put(record) {
        tx.mark_changed(&key.deployment);
    }
}
