//! The switch of a restore, promotion, move or upgrade: one entry that makes its copies the group's data.
//!
//! It ends the instances whose nodes cannot stop them. They are then in no route, and a node that
//! returns removes their containers as orphans. So no instance of an older data epoch is ever in
//! the state.

use super::{
    advance, audit, copies, data_constraints, directories, fail, groups, mounted_volumes,
    moved_paths, moves, restores, retired_services, standby_changes, takeovers, tied_revisions,
    undo, volume,
};
use crate::apply::deploy::new_code;
use crate::apply::deploy::report::end_instance;
use crate::apply::deploy::restart::{request_replacement, resume};
use crate::apply::deploy::schedule::stale;
use crate::apply::{Tx, replay};
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::data_operation::RestoreLock;
use crate::{State, host_of};
use jaco_model::data::DataSource;
use jaco_model::entity::{
    AuditType, CopyKey, DataOperation, DataPhase, DataWork, Desired, GroupRecord, Instance,
    InstanceState, Part, PartKind, Replica, Role, Unsaved, Volume, VolumeCopy,
};
use jaco_model::name::replica_in;
use jaco_model::new_code::NoBackup;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use std::sync::Arc;

pub(super) fn switch(tx: &mut Tx<'_>, operation: &DataOperation) -> Result<(), Fault> {
    if operation.is_undo() {
        return undo::switch_all(tx, operation);
    }
    let before = tx.state.clone();
    let key = &operation.group;
    let Some(lock) = lock_ready_to_switch(&before, operation) else {
        return Err(stale(format!("the services of {key} have not stopped for a restore")));
    };
    if let Err(fault) = restores::check_again(&before, operation) {
        fail(tx, operation, fault);
        return Ok(());
    }
    if operation.takes_standby() {
        // A standby has none of them, so the services go on with the uploaded files.
        for file in moves::written_files(&before, &lock.group) {
            volume::discard(tx, file);
        }
    }
    tied_revisions::switch(tx, &before, &lock);
    Ok(())
}

/// Makes the copies of a lock's operation the primaries. The caller has checked that it may.
pub(super) fn replace_data(tx: &mut Tx<'_>, before: &State, lock: &RestoreLock<'_>) {
    let operation = lock.operation;
    let group = &lock.group;
    let node = &operation.node;
    for instance in lock.instances() {
        end_lost(tx, operation, instance);
    }
    new_code::give_up(tx, &group.key.deployment, NoBackup::Interrupted);
    restores::request_start(tx, group);
    decide_jobs(tx, before, group, operation);
    let epoch = raise_epoch(tx, group, operation);
    swap_roles(tx, group, operation, epoch);
    move_volumes(tx, group, &operation.replaced_names(), node);
    mounted_volumes::on_switch(tx, before, group, &operation.replaced_names(), node);
    move_slots(tx, before, group, &operation.replaced_names(), node);
    moved_paths::on_switch(tx, before, group, &operation.replaced_names(), node);
    takeovers::on_switch(tx, before, group, operation);
    standby_changes::on_switch(tx, operation);
    let mut switched = operation.clone();
    // An overwrite leaves no data to go back to, so its failure must lock the services.
    if let DataWork::Restore(restore) = &mut switched.work
        && !restore.overwritten.is_empty()
    {
        restore.blocks_start = true;
        restore.has_incomplete_files = true;
    }
    advance(tx, &switched, DataPhase::Switched);
    let facts = [("epoch", epoch.to_string()), ("host", host_of(before, node))];
    audit(tx, AuditType::VolumeSwitch, &operation.group, &facts);
}

/// Returns the lock of an operation whose instances have all stopped or are lost.
pub(super) fn lock_ready_to_switch<'a>(
    state: &'a State,
    operation: &DataOperation,
) -> Option<RestoreLock<'a>> {
    // The copies of a move or an upgrade are not whole until its node reports that.
    if operation.phase != DataPhase::Stopping || operation.source().is_some() {
        return None;
    }
    let locks = state.restore_locks(&operation.group.deployment);
    let lock = locks.into_iter().find(|lock| lock.operation == operation)?;
    if lock.instances().iter().any(|instance| !lock.is_lost(instance)) {
        return None;
    }
    Some(lock)
}

fn end_lost(tx: &mut Tx<'_>, operation: &DataOperation, instance: &Instance) {
    if is_injected(InjectedBug::LostInstancesKept) {
        return;
    }
    let host = host_of(tx.state, &instance.node);
    let cause = match operation.as_move() {
        Some(_) => "a move",
        None if operation.takes_standby() => "its standby",
        None => "a restore",
    };
    let message = format!("{host} does not report, and {cause} has replaced the data");
    let mut ended = Instance { desired: Desired::Stop, ..instance.clone() };
    ended.status.state = InstanceState::Lost;
    ended.status.fault = Some(Fault::new(ErrorCode::NodeLost, message).with_host(host));
    end_instance(tx, ended, instance.status.state);
}

/// Repeats or waives the jobs whose work the new data lacks.
fn decide_jobs(tx: &mut Tx<'_>, before: &State, group: &DataGroup, operation: &DataOperation) {
    // The revision of an undo skips its own jobs, and the current one must keep its record.
    if operation.is_undo() {
        return;
    }
    let (point, skips_jobs) = match &operation.work {
        DataWork::Restore(restore) => (restore.data_as_of(), restore.skips_jobs),
        DataWork::Promote(promotion) => (promotion.data_as_of, promotion.skips_jobs),
        DataWork::Move(_) | DataWork::Upgrade(_) | DataWork::Backup(_) => return,
    };
    let name = &group.key.deployment;
    let repeated = before.repeated_jobs(group, point);
    if skips_jobs {
        if let Some(mut record) = before.current(name).cloned().map(Arc::unwrap_or_clone) {
            record.skipped_jobs.extend(repeated);
            tx.state.put(record);
        }
        return;
    }
    repeat_jobs(tx, group, point);
    if !before.predates(replay::RESTORE_OPTIONS) {
        // The failure of a job has paused its rollout.
        for job in repeated {
            resume(tx, &(name.clone(), job));
        }
    }
}

/// Requests the jobs again that have ended after the point, or are at work. Those that the
/// switch has stopped are requested already.
fn repeat_jobs(tx: &mut Tx<'_>, group: &DataGroup, point: WallMs) {
    let state = tx.state.clone();
    for slot in state.job_slots_of(group) {
        let Some(last) = state.newest_instance(slot.replica) else { continue };
        if last.desired == Desired::Stop || last.restart_nonce < slot.replica.restart_nonce {
            continue;
        }
        let is_later = match last.status.state {
            InstanceState::Completed => last.status.since > point,
            other => other.has_process() || state.has_failed_since(last, point),
        };
        if is_later {
            request_replacement(tx, slot.replica);
        }
    }
}

fn raise_epoch(tx: &mut Tx<'_>, group: &DataGroup, operation: &DataOperation) -> u64 {
    let record = tx.state.data_groups.get(&group.key).map(|record| GroupRecord::clone(record));
    let record = record.unwrap_or_else(|| groups::new_record(&group.key, tx.now));
    // The copies outlive the record of a group that is renamed, or deleted and applied again.
    let names = operation.replaced_names();
    let earlier = names.iter().flat_map(|name| tx.state.copies_named(name));
    let epoch = earlier.map(|copy| copy.epoch).fold(record.epoch, u64::max).saturating_add(1);
    tx.state.put(GroupRecord { epoch, ..record });
    epoch
}

/// Makes the incoming copies the primaries, and retires the data that they replace: on their own
/// node, and on the one that the group leaves.
fn swap_roles(tx: &mut Tx<'_>, group: &DataGroup, operation: &DataOperation, epoch: u64) {
    let node = &operation.node;
    let left = group.node.as_ref().filter(|old| *old != node);
    for copy in restores::copies_of(tx.state, operation) {
        // The service of a promoted or moved copy may have another name by now.
        let part = match &operation.work {
            DataWork::Promote(_) | DataWork::Move(_) => group.part_of(&copy).map(|(part, _)| part),
            DataWork::Restore(_) | DataWork::Upgrade(_) | DataWork::Backup(_) => None,
        };
        let part = part.unwrap_or_else(|| copy.part.clone());
        for node in left.into_iter().chain([node]) {
            let replaced = CopyKey { node: node.clone(), number: 0, ..copy.key.clone() };
            retire(tx, group, &part, replaced, Some(node) == left);
        }
        let data_as_of = if operation.source().is_some() { tx.now } else { copy.data_as_of };
        let primary =
            VolumeCopy { group: group.key.clone(), part, epoch, data_as_of, unsaved: None, ..copy };
        copies::set_role(tx, &primary, Role::Primary);
    }
    let Some(left) = left else { return };
    for overwritten in operation.overwritten() {
        let replaced = CopyKey { name: overwritten.name.clone(), node: left.clone(), number: 0 };
        retire(tx, group, &overwritten.part, replaced, true);
    }
    // 0.6.0 kept no record of an anonymous volume on the node to which a promotion returns.
    if matches!(operation.work, DataWork::Promote(_)) {
        let state = tx.state.clone();
        let primaries = state.copies_of_group(group).filter(|copy| copy.role == Role::Primary);
        for copy in primaries.filter(|copy| copy.key.node == *left) {
            retire(tx, group, &copy.part, copy.key.clone(), true);
        }
    }
}

/// Retires the data that has the name of `key` on its node. `is_left` is true if the group leaves
/// that node.
fn retire(tx: &mut Tx<'_>, group: &DataGroup, part: &Part, key: CopyKey, is_left: bool) {
    if !tx.state.nodes.contains_key(&key.node) {
        return copies::forget(tx, &key.name, &key.node);
    }
    let primary = tx.state.primary_copy(&key.name, &key.node).cloned();
    let Some(mut old) = primary.or_else(|| original(tx, group, part, key, is_left)) else { return };
    // The way back is a promotion, which finds only the copies of its own deployment.
    if !tx.state.predates(replay::RENAMED_COPIES) && old.group.deployment != group.key.deployment {
        old.group = group.key.clone();
        old.part = part.clone();
    }
    let has_excluded = !group.excluded_from(part).is_empty();
    let unsaved = has_excluded.then_some(Unsaved::Excluded);
    copies::set_role(tx, &VolumeCopy { data_as_of: tx.now, unsaved, ..old }, Role::Retired);
}

/// Returns a record for the data that has the plain name on a node, if there may be any. A directory
/// that was never the group's gets none, and so never expires.
fn original(
    tx: &Tx<'_>,
    group: &DataGroup,
    part: &Part,
    key: CopyKey,
    is_left: bool,
) -> Option<VolumeCopy> {
    let state = &*tx.state;
    let mut old = VolumeCopy {
        key,
        group: group.key.clone(),
        part: part.clone(),
        role: Role::Primary,
        epoch: 0,
        data_as_of: tx.now,
        changed_at: tx.now,
        is_marked: false,
        unsaved: None,
        is_expired: false,
        divergence: None,
        takeover: None,
        precedes_unclean_boot: false,
        is_retired_by_undo: false,
    };
    if !old.is_directory() {
        let volume = state.volumes.get(&(old.key.name.clone(), old.key.node.clone()));
        // On the node that keeps the group, `Filled` has told if there is an anonymous volume.
        let may_be_anonymous =
            is_left && part.kind == PartKind::Anonymous && !state.predates(replay::PROMOTIONS);
        let may_exist = may_be_anonymous || volume.is_some_and(|volume| !volume.removing);
        return (may_exist && !state.volume_copies.contains_key(&old.key)).then_some(old);
    }
    // Its new name must be free even on a host that has been a member before. The epoch tells it
    // from a copy that was never filled.
    if state.copies_named(&old.key.name).any(|copy| copy.epoch > 0 || copy.role.is_set_aside()) {
        old.key.number = copies::next_number(state, &old.key.name);
        old.epoch = 1;
    }
    (group.node.as_ref() == Some(&old.key.node)).then_some(old)
}

/// Moves the records of the group's volumes to `node`. Those on a removed node that the backup lacks
/// are given up.
fn move_volumes(tx: &mut Tx<'_>, group: &DataGroup, replaced: &[&str], node: &NodeId) {
    let deployment = &group.key.deployment;
    let Some(spec) = tx.state.current(deployment).map(|record| record.spec.clone()) else { return };
    for (part, source) in &group.parts {
        let PartKind::Volume(key) = &part.kind else { continue };
        let Some(declared) = spec.volumes.get(key).filter(|volume| !volume.external) else {
            continue;
        };
        let name = match source {
            DataSource::Volume { name, .. } => name.clone(),
            _ => declared.name_for(&group.key.slot),
        };
        let is_filled = replaced.contains(&source.copy_name(part).as_str());
        let mut old = None;
        if let Some(left) = &group.node
            && (is_filled || !tx.state.nodes.contains_key(left))
        {
            old = tx.state.take::<Volume>(&(name.clone(), left.clone()));
        }
        if !is_filled {
            if let Some(given_up) = &old {
                copies::forget(tx, &name, &given_up.node);
            }
            continue;
        }
        let present = tx.state.volumes.get(&(name.clone(), node.clone())).cloned();
        let volume = Volume {
            name,
            node: node.clone(),
            deployment: deployment.clone(),
            key: key.clone(),
            driver: declared.driver.clone(),
            created_at: tx.now,
            removing: false,
            slot: Some(group.key.slot.clone()),
            adopted: old.iter().chain(&present).any(|volume| volume.adopted),
        };
        volume::disown_others(tx, &volume);
        tx.state.put(volume);
    }
}

/// Binds the group's slots and host directories to `node`.
fn move_slots(
    tx: &mut Tx<'_>,
    before: &State,
    group: &DataGroup,
    replaced: &[&str],
    node: &NodeId,
) {
    let name = &group.key.deployment;
    let old = group.node.as_ref().unwrap_or(node);
    for (service, slot) in before.moving_slots(group) {
        let last = before.last_instance(name, &service.name, &slot);
        for directory in before.directories_on(node, name, service, &slot, last) {
            // With a record, the next standby would wait for a directory that nothing has created.
            let exists = replaced.contains(&directory.path.as_str())
                || before
                    .written_directories()
                    .any(|(on, written)| on == old && written.path == directory.path);
            if exists || !group.key.is_project() {
                directories::give_up(tx, &directory.path, old);
                directories::move_to(tx, &directory, node);
            }
            if !moved_paths::settles_alone(before, old, node) {
                data_constraints::release(tx, &directory.path, old, Some(node));
            }
        }
        if let Some(replica) = tx.state.replicas.get(&replica_in(name, &service.name, &slot)) {
            let replica = Replica { restored_on: Some(node.clone()), ..Replica::clone(replica) };
            tx.state.put(replica);
        }
        retired_services::after_switch(tx.state, name, &service.name, &slot, node);
    }
}

/// Ends the switched operations that have no unmarked primary left, which releases their slots. One
/// that overwrites ends with its node's report.
pub(super) fn complete(tx: &mut Tx<'_>) {
    let state = tx.state.clone();
    for operation in state.open_operations().filter(|open| open.phase == DataPhase::Switched) {
        let copies = restores::copies_of(&state, operation);
        let is_marked = copies.iter().all(|copy| copy.is_marked || copy.role != Role::Primary);
        if is_marked && !operation.is_overwriting() {
            advance(tx, operation, DataPhase::Succeeded);
            tied_revisions::on_success(tx, operation);
        }
    }
}
