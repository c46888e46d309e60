//! Keeps the records and operations of data groups in line with their deployments.
//!
//! Groups follow from the spec and the slots, which many commands change. So every command ends
//! with [`reconcile`], instead of each handler knowing about backups.

use super::{abandon, copies, fail, failure, restores, standby_changes};
use crate::State;
use crate::apply::Tx;
use crate::apply::cluster::node::invalid;
use crate::rules::data::data_group::DataGroup;
use jaco_model::data::{linked_services, rivals_of_backup};
use jaco_model::entity::{DataOperation, DataPhase, GroupKey, GroupOwner, GroupRecord, Slot};
use jaco_model::spec::{BackupSpec, DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, WallMs};

pub(super) fn new_record(key: &GroupKey, now: WallMs) -> GroupRecord {
    GroupRecord {
        key: key.clone(),
        epoch: 0,
        since: now,
        done_until: now,
        last_backup: None,
        failures: None,
        shrank_from: None,
        maintained_at: None,
        maintenance_fault: None,
        forgotten: Vec::new(),
        frequent: None,
    }
}

/// Checks the backups of a spec that is about to be applied.
pub(in crate::apply) fn check_spec(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    let locks = state.restore_locks(&spec.name);
    if locks.is_empty() && !has_backup(spec) {
        return Ok(());
    }
    if let Some(backup) = spec.project_backup() {
        state.find_target(&backup.to).map_err(|fault| fault.with("field", "x-jaco.backup.to"))?;
    }
    let members = state.project_members_of(spec);
    let is_member = |name: &ServiceName| members.iter().any(|member| member.name == *name);
    let mut groups = linked_services(spec);
    groups.retain(|services| !is_member(&services[0].name));
    groups.iter().try_for_each(|services| check_backup(state, services))?;
    for backup in spec.backups().filter(|backup| backup.every.is_some()) {
        state
            .check_target_prunes(&backup.to)
            .map_err(|fault| fault.with("field", "x-jaco.backup.every"))?;
    }
    // Under another name, a group that waits for its first restore would start empty.
    for lock in &locks {
        let keeps_name = match lock.operation.group.owner() {
            GroupOwner::Project => lock.group.services.iter().all(is_member),
            GroupOwner::Service(name) => groups.iter().any(|services| services[0].name == *name),
        };
        if lock.operation.blocks_start() && !keeps_name {
            return Err(awaits_restore(state, lock.operation));
        }
    }
    Ok(())
}

fn awaits_restore(state: &State, restore: &DataOperation) -> Fault {
    let key = &restore.subject();
    let keep = "keep the service in the files until a restore has succeeded";
    let command = state.command_for_group("restore", key);
    let (awaited, hint) = if restore.has_incomplete_files() {
        let again = format!("{command} --target {} --overwrite", restore.target);
        ("a restore of its incomplete files", format!("{keep}, such as `{again}`"))
    } else {
        ("its first restore", format!("{keep}; `{command} --cancel` gives the restore up"))
    };
    let message = format!("{key} waits for {awaited}, and the files no longer have it");
    Fault::new(ErrorCode::InUse, message).with_name(key).with("hint", hint)
}

fn check_backup(state: &State, services: &[&ServiceSpec]) -> Result<(), Fault> {
    let Some(first) = services.first() else { return Ok(()) };
    let Some(backup) = &first.backup else { return Ok(()) };
    state.find_target(&backup.to).map_err(|fault| {
        let message = format!("service \"{}\": {}", first.name, fault.message);
        Fault { message, ..fault }.with_service(&first.name).with("field", "x-jaco.backup.to")
    })?;
    let Some(&second) = rivals_of_backup(services).first() else { return Ok(()) };
    let message = format!(
        "services \"{}\" and \"{}\" share data, so they have one backup; give only one of them \
         `backup` and `capture`",
        first.name, second.name
    );
    Err(invalid(message, "x-jaco.backup", "conflict").with_service(&second.name))
}

fn has_backup(spec: &DeploymentSpec) -> bool {
    spec.backups().next().is_some()
}

/// Restarts the schedules that a new revision changes. The revision before it is still current.
pub(in crate::apply) fn on_revision(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    let Some(before) = tx.state.current(&spec.name).cloned() else { return };
    for mut record in records_of(tx.state, &spec.name) {
        let [old, new] = [&*before.spec, spec].map(|spec| spec.backup_of(record.key.owner()));
        if new.is_none_or(|backup| backup.every.is_none()) && record.frequent.take().is_some() {
            tx.state.put(record.clone());
        }
        let times = |backup: &BackupSpec| (backup.schedule.clone(), backup.timezone.clone());
        if old.map(|backup| &backup.to) != new.map(|backup| &backup.to) {
            tx.state.put(GroupRecord { epoch: record.epoch, ..new_record(&record.key, tx.now) });
        } else if old.map(times) != new.map(times) {
            restart_schedule(tx, record);
        }
    }
}

/// Restarts the schedules that have waited for services which are about to be started.
pub(in crate::apply) fn on_start(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_started: impl Fn(&ServiceName) -> bool,
) {
    for record in records_of(tx.state, name) {
        if !tx.state.services_of_owner(name, record.key.owner()).into_iter().any(&is_started) {
            continue;
        }
        if tx.state.group(&record.key).is_some_and(|group| tx.state.awaits_start(&group)) {
            restart_schedule(tx, record);
        }
    }
}

/// Restarts all schedules at the end of the cluster's pause.
pub(in crate::apply) fn on_resume(tx: &mut Tx<'_>) {
    for record in tx.state.data_groups.clone().values() {
        restart_schedule(tx, GroupRecord::clone(record));
    }
}

fn restart_schedule(tx: &mut Tx<'_>, record: GroupRecord) {
    tx.state.put(GroupRecord { since: tx.now, done_until: tx.now, ..record });
}

/// Updates the standbys, records and operations of the deployments that a command has changed.
pub(in crate::apply) fn reconcile(tx: &mut Tx<'_>) {
    standby_changes::reconcile(tx);
    for name in tx.changed.clone() {
        copies::release_anonymous(tx, &name);
        crate::apply::deploy::remains::release(tx, &name);
        let state = &*tx.state;
        let all = state.data_operations.values();
        let own = all.filter(|operation| operation.group.deployment == name);
        let operations: Vec<_> =
            own.filter(|operation| depends_on_group(operation)).cloned().collect();
        let records = records_of(state, &name);
        if operations.is_empty()
            && records.is_empty()
            && !state.live_spec(&name).is_some_and(has_backup)
        {
            continue;
        }
        let groups = state.groups_of(&name);
        sync_records(tx, &groups, &records);
        for operation in operations {
            reconcile_group(
                tx,
                &operation,
                groups.iter().find(|group| group.key == operation.group),
            );
        }
    }
}

/// Returns true for an operation that a change of its group can still end or give up.
fn depends_on_group(operation: &DataOperation) -> bool {
    let is_failed_first = operation.phase == DataPhase::Failed && operation.blocks_start();
    operation.phase < DataPhase::Switched || is_failed_first
}

fn sync_records(tx: &mut Tx<'_>, groups: &[DataGroup], records: &[GroupRecord]) {
    for record in records {
        let group = groups.iter().find(|group| group.key == record.key);
        if group.is_none_or(|group| group.backup.is_none() && record.epoch == 0) {
            tx.state.take::<GroupRecord>(&record.key);
        }
    }
    for group in groups.iter().filter(|group| group.backup.is_some()) {
        if !tx.state.data_groups.contains_key(&group.key) {
            tx.state.put(new_record(&group.key, tx.now));
        }
    }
}

/// Ends an operation whose group is gone, or has another target or other parts.
fn reconcile_group(tx: &mut Tx<'_>, operation: &DataOperation, group: Option<&DataGroup>) {
    let is_deleted = tx.state.live_spec(&operation.group.deployment).is_none();
    if is_deleted {
        return abandon(
            tx,
            operation,
            failure(operation, "its deployment is deleted").during_deletion(),
        );
    }
    let cause = restores::changed(operation);
    let Some(group) = group else { return abandon(tx, operation, cause) };
    if operation.replaces_data() {
        if !operation.phase.has_ended() && !restores::still_fits(tx.state, group, operation) {
            fail(tx, operation, cause);
        }
    } else if group.backup.as_ref().is_none_or(|backup| backup.to != operation.target) {
        abandon(tx, operation, cause);
    }
}

fn records_of(state: &State, name: &DeploymentName) -> Vec<GroupRecord> {
    let first = GroupKey { deployment: name.clone(), service: "".into(), slot: Slot::Index(0) };
    let records = state.data_groups.range(first..).take_while(|(key, _)| key.deployment == *name);
    records.map(|(_, record)| GroupRecord::clone(record)).collect()
}
