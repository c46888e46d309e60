//! Starts restores, and follows them until their copies are whole.

use super::destinations::{self, Destination};
use super::{abandon, advance, audit, begin, check_idle, copies, fail, find, is_down, targets};
use crate::apply::Tx;
use crate::apply::restart::request_replacement;
use crate::query::{DataGroup, command_for, replica_in, restore_of};
use crate::{State, host_of};
use jaco_model::command::NewRestore;
use jaco_model::entity::{
    AuditType, CopyKey, DataOperation, DataPhase, DataWork, Desired, Part, PartKind, RestoreWork,
    Role, VolumeCopy,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};

/// Starts the restores of an apply, whose revision is current already.
pub(in crate::apply) fn start_first(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    restores: &[NewRestore],
) -> Result<(), Fault> {
    for new in restores {
        let key = &new.group;
        if key.deployment != *name {
            let message = format!("an apply of \"{name}\" cannot restore {key}");
            return Err(crate::apply::node::invalid(message, "restores", "conflict"));
        }
        // The same command, run again while the restore goes on.
        if tx.state.open_operation(key).and_then(restore_of).is_some_and(|it| it.is_first) {
            continue;
        }
        // A record may outlast its data, which only the node can tell. Should there be data after
        // all, a restore on that node keeps it as a retired copy.
        let group = find(tx, key)?;
        let is_kept =
            |it: &&NodeId| **it != new.node || !tx.state.group_instances(&group).is_empty();
        let member = group.node.as_ref().filter(|it| tx.state.nodes.contains_key(*it));
        if let Some(node) = member.filter(is_kept) {
            let message = format!("{key} has data on {} already", host_of(tx.state, node));
            let hint = format!(
                "apply without --restore-from; `{}` then replaces the data",
                command_for("restore", key)
            );
            let fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "data");
            return Err(fault.with("name", key).with("hint", hint));
        }
        start(tx, new, true)?;
    }
    Ok(())
}

pub(super) fn start(tx: &mut Tx<'_>, new: &NewRestore, is_first: bool) -> Result<u64, Fault> {
    let (key, node) = (&new.group, &new.node);
    let group = find(tx, key)?;
    tx.state.check_target_reach(
        tx.rights(),
        [&key.deployment, &new.from.deployment],
        &new.target,
    )?;
    tx.state.find_target(&new.target)?;
    if !tx.rights().privileged {
        tx.state.check_unprivileged_restore(&group)?;
    }
    // A restore is the answer to a lost node, and must not wait for the backup that ran there.
    let open = tx.state.open_operation(key);
    let lost = open.filter(|it| restore_of(it).is_none() && is_down(tx.state, &it.node)).cloned();
    if lost.is_none() {
        check_idle(tx.state, key)?;
    }
    let destinations = destinations::of(tx.state, &group, &new.backup, node)?;

    let failed_first = tx.state.holding_restore(key).cloned();
    for earlier in lost.iter().chain(&failed_first) {
        abandon(tx, earlier, Fault::new(ErrorCode::RunCanceled, "a restore has taken its place"));
    }
    let work = RestoreWork {
        repository: new.from.to_string(),
        backup: new.backup.clone(),
        copies: destinations.into_iter().map(|it| add_copy(tx, new, it)).collect(),
        is_first: is_first || failed_first.is_some(),
    };
    targets::record_repository(tx, &new.target, work.repository.clone());
    let id = begin(tx, key, &new.target, node, DataWork::Restore(work));
    let facts = [
        ("target", new.target.clone()),
        ("from", new.from.to_string()),
        ("backup", new.backup.id.clone()),
        ("host", host_of(tx.state, node)),
    ];
    audit(tx, AuditType::VolumeRestore, key, &facts);
    Ok(id)
}

fn add_copy(tx: &mut Tx<'_>, new: &NewRestore, destination: Destination) -> (Part, CopyKey) {
    let Destination { saved, part, name, .. } = destination;
    let number = copies::next_number(tx.state, &name);
    let key = CopyKey { name, node: new.node.clone(), number };
    tx.state.put(VolumeCopy {
        key: key.clone(),
        group: new.group.clone(),
        part,
        role: Role::Filling,
        epoch: 0,
        data_as_of: new.backup.time,
        changed_at: tx.now,
        is_marked: false,
    });
    (saved, key)
}

/// Has the services stopped, unless the switch could not follow. `anonymous` names the anonymous
/// volumes that the copies replace.
pub(super) fn filled(tx: &mut Tx<'_>, operation: &DataOperation, anonymous: &[(Part, String)]) {
    if let Err(fault) = check_again(tx.state, operation) {
        return fail(tx, operation, fault);
    }
    // Only the node knows that these exist. The record lets the switch retire them.
    for copy in copies_of(tx.state, operation) {
        let key = CopyKey { number: 0, ..copy.key.clone() };
        if copy.part.kind == PartKind::Anonymous
            && anonymous.iter().any(|(_, name)| *name == key.name)
            && !tx.state.volume_copies.contains_key(&key)
            && tx.state.primary_copy(&key.name, &key.node).is_none()
        {
            tx.state.put(VolumeCopy { key, role: Role::Primary, is_marked: true, ..copy });
        }
    }
    advance(tx, operation, DataPhase::Stopping);
}

/// Repeats the checks of the start, and returns the group.
pub(super) fn check_again(state: &State, operation: &DataOperation) -> Result<DataGroup, Fault> {
    let group =
        state.group(&operation.group).filter(|it| destinations::still_fit(state, it, operation));
    let (Some(group), Some(restore)) = (group, restore_of(operation)) else {
        return Err(changed(operation));
    };
    destinations::of(state, &group, &restore.backup, &operation.node)?;
    Ok(group)
}

/// Builds the error of an operation whose group has other data by now, or none.
pub(super) fn changed(operation: &DataOperation) -> Fault {
    super::failure(operation, format!("{} was changed or removed meanwhile", operation.group))
}

/// Returns the copies that an operation fills, as far as they still exist.
pub(super) fn copies_of(state: &State, operation: &DataOperation) -> Vec<VolumeCopy> {
    let keys = restore_of(operation).into_iter().flat_map(|it| &it.copies).map(|(_, key)| key);
    keys.filter_map(|key| state.volume_copies.get(key)).map(|it| VolumeCopy::clone(it)).collect()
}

/// Has the copies of a restore removed that ends before its switch.
pub(super) fn undo(tx: &mut Tx<'_>, operation: &DataOperation) {
    for copy in copies_of(tx.state, operation).iter().filter(|it| it.role == Role::Filling) {
        copies::set_role(tx, copy, Role::Removing);
        // The record from `filled`: the original has no marker, and stays in use.
        let original = tx.state.primary_copy(&copy.key.name, &copy.key.node);
        if let Some(key) = original.filter(|it| it.key.number == 0).map(|it| it.key.clone()) {
            tx.state.take::<VolumeCopy>(&key);
        }
    }
    if let Some(group) = tx.state.group(&operation.group)
        && operation.phase == DataPhase::Stopping
    {
        request_start(tx, &group);
    }
}

/// Requests the next instance of each slot that has stopped. A requested instance waits for
/// `depends_on`; an automatic replacement would not.
pub(super) fn request_start(tx: &mut Tx<'_>, group: &DataGroup) {
    let state = tx.state.clone();
    for (service, slot) in state.group_slots(group) {
        let id = replica_in(&group.key.deployment, &service.name, &slot);
        let replica = state.replicas.get(&id).filter(|it| state.interruption(it).is_none());
        if let Some(replica) = replica
            && state.instances_of(&id).all(|it| it.desired == Desired::Stop)
        {
            request_replacement(tx, replica);
        }
    }
}
