//! The switch of a restore: one entry that makes its copies the group's data.
//!
//! It ends the instances whose nodes cannot stop them. They are then in no route, and a node that
//! returns removes their containers as orphans. So no instance of an older data epoch is ever in
//! the state.

use super::{advance, audit, copies, fail, groups, restores};
use crate::apply::report::end_instance;
use crate::apply::restart::{request_replacement, slots};
use crate::apply::schedule::stale;
use crate::apply::{Tx, data_constraints, folders};
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::query::{DataGroup, PartSource, replica_in, restore_of};
use crate::{State, host_of};
use jaco_model::entity::{
    AuditType, CopyKey, DataOperation, DataPhase, Desired, GroupRecord, Instance, InstanceState,
    PartKind, Replica, Role, Slot, Volume, VolumeCopy,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};

pub(super) fn switch(tx: &mut Tx<'_>, operation: &DataOperation) -> Result<(), Fault> {
    let (before, key) = (tx.state.clone(), &operation.group);
    let hold =
        before.restore_holds(&key.deployment).into_iter().find(|it| it.operation == operation);
    let hold = hold.filter(|it| it.instances().iter().all(|instance| it.is_lost(instance)));
    let (Some(hold), Some(restore), DataPhase::Stopping) =
        (hold, restore_of(operation), operation.phase)
    else {
        return Err(stale(format!("the services of {key} have not stopped for a restore")));
    };
    if let Err(fault) = restores::check_again(&before, operation) {
        fail(tx, operation, fault);
        return Ok(());
    }
    let (group, node) = (&hold.group, &operation.node);
    for instance in hold.instances() {
        end_lost(tx, instance);
    }
    restores::request_start(tx, group);
    repeat_jobs(tx, group, restore.backup.time);
    let filled = restores::copies_of(&before, operation);
    let epoch = raise_epoch(tx, group, &filled);
    for copy in &filled {
        retire_replaced(tx, group, copy);
        copies::set_role(tx, &VolumeCopy { epoch, ..copy.clone() }, Role::Primary);
    }
    move_volumes(tx, group, &filled, node);
    move_slots(tx, &before, group, node);
    advance(tx, operation, DataPhase::Switched);
    let facts = [("epoch", epoch.to_string()), ("host", host_of(&before, node))];
    audit(tx, AuditType::VolumeSwitch, key, &facts);
    Ok(())
}

fn end_lost(tx: &mut Tx<'_>, instance: &Instance) {
    if is_injected(InjectedBug::LostInstancesKept) {
        return;
    }
    let host = host_of(tx.state, &instance.node);
    let message = format!("{host} does not report, and a restore has replaced the data");
    let mut ended = Instance { desired: Desired::Stop, ..instance.clone() };
    ended.status.state = InstanceState::Lost;
    ended.status.fault = Some(Fault::new(ErrorCode::NodeLost, message).with("host", host));
    end_instance(tx, ended, instance.status.state);
}

/// Requests the jobs again that mount the group's data or depend on its services, and whose work
/// the point lacks.
fn repeat_jobs(tx: &mut Tx<'_>, group: &DataGroup, point: WallMs) {
    let (state, name) = (tx.state.clone(), &group.key.deployment);
    let Some(spec) = state.live_spec(name) else { return };
    let jobs = spec.services.values().filter(|it| spec.job(it).is_some());
    for job in jobs.filter(|it| !state.is_waived(name, &it.name)) {
        let depends = spec.prerequisites_of(&job.name).iter().any(|it| group.services.contains(it));
        for slot in slots(tx, name, &job.name) {
            let home = state.home_of(name, &job.name, &slot.slot);
            let is_later = |it: &Instance| match it.status.state {
                _ if it.desired == Desired::Stop || it.restart_nonce < slot.restart_nonce => false,
                InstanceState::Completed => it.status.since > point,
                other => other.has_process(),
            };
            if (depends || state.uses_group(group, spec, job, &slot.slot, home))
                && state.newest_instance(&slot).is_some_and(is_later)
            {
                request_replacement(tx, &slot);
            }
        }
    }
}

fn raise_epoch(tx: &mut Tx<'_>, group: &DataGroup, filled: &[VolumeCopy]) -> u64 {
    let record = tx.state.data_groups.get(&group.key).map(|it| GroupRecord::clone(it));
    let record = record.unwrap_or_else(|| groups::new_record(&group.key, tx.now));
    // The copies outlive the record of a group that is renamed, or deleted and applied again.
    let earlier = filled.iter().flat_map(|it| tx.state.copies_named(&it.key.name));
    let epoch = earlier.map(|it| it.epoch).fold(record.epoch, u64::max).saturating_add(1);
    tx.state.put(GroupRecord { epoch, ..record });
    epoch
}

/// Retires the data that `new` replaces, on the group's node and on its own.
fn retire_replaced(tx: &mut Tx<'_>, group: &DataGroup, new: &VolumeCopy) {
    let name = &new.key.name;
    for node in group.node.iter().filter(|it| **it != new.key.node).chain([&new.key.node]) {
        if !tx.state.nodes.contains_key(node) {
            copies::forget(tx, name, node);
            continue;
        }
        let primary = tx.state.primary_copy(name, node).cloned();
        if let Some(old) = primary.or_else(|| original(tx.state, group, new, node)) {
            copies::set_role(tx, &VolumeCopy { data_as_of: tx.now, ..old }, Role::Retired);
        }
    }
}

/// Returns a record for the data that has the plain name on a node, if there may be any. A directory
/// that was never the group's gets none, and so never expires.
fn original(
    state: &State,
    group: &DataGroup,
    new: &VolumeCopy,
    node: &NodeId,
) -> Option<VolumeCopy> {
    let key = CopyKey { name: new.key.name.clone(), node: node.clone(), number: 0 };
    let mut old = VolumeCopy { key, ..new.clone() };
    let name = &new.key.name;
    if !new.is_folder() {
        let volume = state.volumes.get(&(name.clone(), node.clone()))?;
        return (!volume.removing && !state.volume_copies.contains_key(&old.key)).then_some(old);
    }
    // Its new name must be free even on a host that has been a member before. The epoch tells it
    // from a copy that was never filled.
    if state.copies_named(name).any(|it| it.epoch > 0 || it.role == Role::Retired) {
        (old.key.number, old.epoch) = (copies::next_number(state, name), 1);
    }
    (group.node.as_ref() == Some(node)).then_some(old)
}

/// Moves the records of the group's volumes to `node`. Those on a removed node that the backup lacks
/// are given up.
fn move_volumes(tx: &mut Tx<'_>, group: &DataGroup, filled: &[VolumeCopy], node: &NodeId) {
    let deployment = &group.key.deployment;
    let Some(spec) = tx.state.current(deployment).map(|it| it.spec.clone()) else { return };
    for (part, source) in &group.parts {
        let PartKind::Volume(key) = &part.kind else { continue };
        let Some(declared) = spec.volumes.get(key).filter(|it| !it.external) else { continue };
        let name = match source {
            PartSource::Volume { name, .. } => name.clone(),
            PartSource::Folder(_) | PartSource::Anonymous(_) => declared.name_for(&group.key.slot),
        };
        let is_filled = filled.iter().any(|it| it.key.name == source.copy_name(part));
        let old = group.node.as_ref().filter(|it| is_filled || !tx.state.nodes.contains_key(*it));
        let old = old.and_then(|old| tx.state.take::<Volume>(&(name.clone(), old.clone())));
        if !is_filled {
            old.iter().for_each(|it| copies::forget(tx, &name, &it.node));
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
            adopted: old.iter().chain(&present).any(|it| it.adopted),
        };
        crate::apply::volume::disown_others(tx, &volume);
        tx.state.put(volume);
    }
}

/// Binds the group's slots and host directories to `node`.
fn move_slots(tx: &mut Tx<'_>, before: &State, group: &DataGroup, node: &NodeId) {
    let name = &group.key.deployment;
    let old = group.node.as_ref().unwrap_or(node);
    for (service, slot) in before.group_slots(group) {
        let home = before.home_of(name, &service.name, &slot);
        // Any other slot was held only because it has no node, and may get one of its own.
        let is_bound = slot == group.key.slot || home.is_some() && home == group.node.as_ref();
        if !is_bound || matches!(slot, Slot::Node(_)) {
            continue;
        }
        let last = before.last_instance(name, &service.name, &slot);
        for folder in before.folders_on(node, name, service, &slot, last) {
            folders::give_up(tx, &folder.path, old);
            folders::move_to(tx, &folder, node);
            data_constraints::release(tx, &folder.path, old, Some(node));
        }
        if let Some(replica) = tx.state.replicas.get(&replica_in(name, &service.name, &slot)) {
            let replica = Replica { restored_on: Some(node.clone()), ..Replica::clone(replica) };
            tx.state.put(replica);
        }
    }
}

/// Ends the switched restores that have no unmarked primary left, which releases their slots.
pub(super) fn complete(tx: &mut Tx<'_>) {
    let state = tx.state.clone();
    for operation in state.open_operations().filter(|it| it.phase == DataPhase::Switched) {
        let copies = restores::copies_of(&state, operation);
        if copies.iter().all(|it| it.is_marked || it.role != Role::Primary) {
            advance(tx, operation, DataPhase::Succeeded);
        }
    }
}
