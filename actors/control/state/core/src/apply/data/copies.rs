//! The roles of copies, and their removal: by hand, by age, or with their volume or node.
//!
//! A host directory is removed only as a retired copy, never with a deployment.

use super::destinations::Destination;
use super::{restores, switch};
use crate::apply::deploy::schedule::stale;
use crate::apply::{Tx, events, replay};
use crate::rules::data::data_operation::kind_of;
use crate::{State, host_of};
use jaco_model::command::Reply;
use jaco_model::entity::{
    AuditType, CopyKey, DataOperation, GroupKey, Part, PartKind, Role, Unsaved, Volume, VolumeCopy,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, WallMs};

/// Returns a number above those of the records, and of the copies without one that a node has met.
pub(super) fn next_number(state: &State, name: &str) -> u32 {
    let free = |operation: &DataOperation| {
        operation.incoming().into_iter().find(|key| key.name == name)?;
        operation.fault.as_ref()?.free_copy()
    };
    let recorded = state.copies_named(name).map(|copy| copy.key.number.saturating_add(1));
    let reported = state.data_operations.values().filter_map(|operation| free(operation));
    let hindrances = state.standbys.values().filter_map(|standby| standby.fault.as_ref());
    recorded.chain(reported).chain(hindrances.filter_map(Fault::free_copy)).fold(1, u32::max)
}

/// Adds a `filling` copy on `node` for each destination. Returns each with the part that fills it.
pub(super) fn add_filling(
    tx: &mut Tx<'_>,
    group: &GroupKey,
    node: &NodeId,
    destinations: Vec<Destination>,
    data_as_of: WallMs,
) -> Vec<(Part, CopyKey)> {
    let mut shared = None;
    if !tx.state.predates(replay::PROMOTIONS) {
        shared = destinations.iter().map(|to| next_number(tx.state, &to.name)).max();
    }
    let mut added = Vec::new();
    for Destination { saved, part, name, .. } in destinations {
        let number = shared.unwrap_or_else(|| next_number(tx.state, &name));
        let key = CopyKey { name, node: node.clone(), number };
        tx.state.put(VolumeCopy {
            key: key.clone(),
            group: group.clone(),
            part,
            role: Role::Filling,
            epoch: 0,
            data_as_of,
            changed_at: tx.now,
            is_marked: false,
            unsaved: None,
            is_expired: false,
            divergence: None,
            takeover: None,
            precedes_unclean_boot: false,
            is_retired_by_undo: false,
        });
        added.push((saved, key));
    }
    added
}

/// Records the anonymous volumes that the copies of an operation replace on its node, so that the
/// switch retires them. Only the node knows that they exist.
pub(super) fn record_anonymous(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    anonymous: &[(Part, String)],
) {
    for copy in restores::copies_of(tx.state, operation) {
        let key = CopyKey { number: 0, ..copy.key.clone() };
        if copy.part.kind == PartKind::Anonymous
            && anonymous.iter().any(|(_, name)| *name == key.name)
            && !tx.state.volume_copies.contains_key(&key)
            && tx.state.primary_copy(&key.name, &key.node).is_none()
        {
            tx.state.put(VolumeCopy {
                key,
                role: Role::Primary,
                epoch: 0,
                is_marked: true,
                ..copy
            });
        }
    }
}

/// Stores a copy with a role that its node has yet to act on.
pub(super) fn set_role(tx: &mut Tx<'_>, copy: &VolumeCopy, role: Role) {
    if copy.role != role {
        let divergence = if role == Role::Diverged { copy.divergence } else { None };
        let takeover =
            if matches!(role, Role::Filling | Role::Removing) { copy.takeover } else { None };
        tx.state.put(VolumeCopy {
            role,
            changed_at: tx.now,
            is_marked: false,
            divergence,
            takeover,
            precedes_unclean_boot: false,
            is_retired_by_undo: false,
            ..copy.clone()
        });
        tx.mark_changed(&copy.group.deployment);
    }
}

/// Records that a node has acted on the role of a copy, or has not found the one to retire.
pub(super) fn marked(tx: &mut Tx<'_>, key: &CopyKey, role: Role) {
    let Some(copy) = tx.state.volume_copies.get(key).cloned() else { return };
    let is_absent = role == Role::Removing
        && !copy.is_marked
        && (copy.role.is_set_aside() || copy.role == Role::Standby);
    if copy.role != role && !is_absent {
        return;
    }
    let is_changed = match role {
        Role::Removing => tx.state.take::<VolumeCopy>(key).is_some(),
        _ => tx.state.put(VolumeCopy { is_marked: true, ..VolumeCopy::clone(&copy) }),
    };
    if is_changed {
        tx.mark_changed(&copy.group.deployment);
        switch::complete(tx);
    }
}

pub(super) fn remove(tx: &mut Tx<'_>, key: &CopyKey) -> Result<Reply, Fault> {
    let CopyKey { name, node, number } = key;
    let host = host_of(tx.state, node);
    let Some(copy) = tx.state.volume_copies.get(key).cloned() else {
        let message = format!("{host} has no copy {number} of \"{name}\"");
        return Err(Fault::new(ErrorCode::NotFound, message).with("kind", "copy").with_name(name));
    };
    if copy.role == Role::Removing {
        // The user does not want it kept, whatever its node finds.
        tx.state.put(VolumeCopy { is_expired: false, ..VolumeCopy::clone(&copy) });
        return Ok(Reply::Done);
    }
    if let Some(obstacle) = obstacle_to_removal(tx.state, &copy) {
        let fault = Fault::new(ErrorCode::InUse, format!("copy {number} of \"{name}\" {obstacle}"));
        return Err(fault.with("kind", "copy").with_name(name));
    }
    if copy.role == Role::Primary {
        check_not_restoring(tx.state, name)?;
    }
    discard(tx, &copy);
    Ok(Reply::Done)
}

/// Returns the reason why a copy cannot be removed, as the end of a sentence about it.
fn obstacle_to_removal(state: &State, copy: &VolumeCopy) -> Option<String> {
    match copy.role {
        Role::Primary if state.is_primary_needed(copy) => {
            Some("is the one in use; only a retired copy can be removed".to_owned())
        }
        Role::Filling | Role::Standby
            if state.placed_standbys().any(|(_, place)| place.copies.contains(&copy.key)) =>
        {
            let owner = if copy.group.is_project() { "project" } else { "service" };
            Some(format!("is the standby; remove `standby` from the {owner} and apply instead"))
        }
        Role::Filling if state.is_unfinished_clone(&copy.key) => {
            Some("is being filled with the standby's data from before an unclean boot".to_owned())
        }
        Role::Filling => {
            let kind = state.open_operation(&copy.group).map_or("restore", kind_of);
            Some(format!("is being filled; cancel the {kind} instead"))
        }
        Role::Retired | Role::Diverged => obstacle_of_retired(state, copy),
        Role::Primary | Role::Standby | Role::Removing => None,
    }
}

pub(super) fn obstacle_of_retired(state: &State, copy: &VolumeCopy) -> Option<String> {
    if state.is_being_promoted(&copy.key) {
        return Some("is being promoted".to_owned());
    }
    if let Some(user) = state.user_of_copy(copy) {
        return Some(format!(
            "is still mounted by a finished container; `jaco restart {}` replaces it",
            user.id.replica
        ));
    }
    // Until then it has the plain name.
    let node = &copy.key.node;
    if state.nodes.contains_key(node) && copy.is_directory() && !copy.is_marked {
        return Some(format!("has yet to be renamed by {}", host_of(state, node)));
    }
    None
}

pub(super) fn expire(tx: &mut Tx<'_>, key: &CopyKey) -> Result<(), Fault> {
    let stays = || stale(format!("copy {} of {} stays", key.number, key.name));
    let copy = tx.state.volume_copies.get(key).ok_or_else(stays)?;
    let due = if tx.state.predates(replay::UNSAVED_DATA) {
        tx.state.copy_superseded_at(copy)
    } else {
        tx.state.copy_expires_at(copy)
    };
    if due.is_none_or(|due| due > tx.now) {
        return Err(stays());
    }
    let mut expired = VolumeCopy { is_expired: true, ..VolumeCopy::clone(copy) };
    if copy.is_former_standby() && !tx.state.predates(replay::FORMER_STANDBYS) {
        // Its node looks for writes after this time, and must not find those of the last refreshes.
        expired.data_as_of = copy.changed_at;
    }
    discard(tx, &expired);
    Ok(())
}

/// Takes back the expiry of a copy in which its node has found later writes.
pub(super) fn keep(tx: &mut Tx<'_>, key: &CopyKey) {
    let Some(copy) = tx.state.volume_copies.get(key).filter(|copy| copy.is_expired) else { return };
    let kept = VolumeCopy {
        role: Role::Retired,
        changed_at: copy.data_as_of,
        is_marked: true,
        unsaved: Some(Unsaved::Written),
        is_expired: false,
        ..VolumeCopy::clone(copy)
    };
    events::copy_kept(tx, &kept);
    tx.mark_changed(&kept.group.deployment);
    tx.state.put(kept);
}

pub(super) fn discard(tx: &mut Tx<'_>, copy: &VolumeCopy) {
    have_removed(tx, copy);
    let facts = [
        ("deployment", copy.group.deployment.to_string()),
        ("volume", copy.key.name.clone()),
        ("copy", copy.key.number.to_string()),
        ("host", host_of(tx.state, &copy.key.node)),
    ];
    tx.audit(AuditType::VolumeRemove, &facts);
}

/// Has the node remove a copy. Drops only the record if the node was removed, or if the copy is a
/// host directory at its own path.
fn have_removed(tx: &mut Tx<'_>, copy: &VolumeCopy) {
    let is_in_place = copy.is_directory() && copy.role == Role::Primary;
    if tx.state.nodes.contains_key(&copy.key.node) && !is_in_place {
        set_role(tx, copy, Role::Removing);
    } else {
        tx.state.take::<VolumeCopy>(&copy.key);
        tx.mark_changed(&copy.group.deployment);
    }
}

fn select(state: &State, is_meant: impl Fn(&VolumeCopy) -> bool) -> Vec<VolumeCopy> {
    let meant = state.volume_copies.values().filter(|copy| is_meant(copy));
    meant.map(|copy| VolumeCopy::clone(copy)).collect()
}

/// Rejects the removal of a volume that a restore or move is about to replace, or has just replaced.
pub(in crate::apply) fn check_not_restoring(state: &State, name: &str) -> Result<(), Fault> {
    let replaces =
        |open: &&DataOperation| state.names_replaced_by(open).iter().any(|own| own == name);
    let restoring = state.open_operations().find(replaces);
    let Some(operation) = restoring else { return Ok(()) };
    let message = format!("a {} of {} uses volume \"{name}\"", kind_of(operation), operation.group);
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
    Err(fault.with_name(name).with_user(&operation.group))
}

/// Removes the copies on the node of a volume that is about to be discarded.
pub(in crate::apply) fn on_volume_discard(tx: &mut Tx<'_>, volume: &Volume) {
    if !tx.state.nodes.contains_key(&volume.node) {
        return forget(tx, &volume.name, &volume.node);
    }
    let is_missing = tx.state.is_missing(volume);
    let copies = tx.state.copies_named(&volume.name).filter(|copy| copy.key.node == volume.node);
    for copy in copies.cloned().collect::<Vec<_>>() {
        match copy.role {
            // Only the record of a missing volume is given up, so its retired copies stay.
            Role::Primary if is_missing => have_removed(tx, &copy),
            _ if is_missing || volume.adopted => {}
            // The node removes the plain name for the volume's own record. A second removal could
            // hit the next volume of that name.
            _ if copy.key.number == 0 && copy.role != Role::Diverged => {
                _ = tx.state.take::<VolumeCopy>(&copy.key)
            }
            Role::Primary | Role::Retired => have_removed(tx, &copy),
            Role::Filling | Role::Standby | Role::Diverged | Role::Removing => {}
        }
    }
    switch::complete(tx);
}

/// Removes the retired volumes of a deployment that is deleted with its volumes.
pub(in crate::apply) fn release_retired(tx: &mut Tx<'_>, name: &DeploymentName) {
    let state = &*tx.state;
    let is_gone = !state.deployments.contains_key(name);
    let retired = select(state, |copy| {
        let is_kept = copy.is_directory()
            // Another deployment has inherited the copy with its volume.
            || (is_gone && state.is_volume_declared(&copy.key.name))
            || state.is_adopted_original(copy)
            || state.volumes.contains_key(&(copy.key.name.clone(), copy.key.node.clone()));
        copy.group.deployment == *name && copy.role == Role::Retired && !is_kept
    });
    for copy in &retired {
        have_removed(tx, copy);
    }
}

/// Removes the anonymous volumes that are no longer kept, as nodes do with the originals. Also drops
/// those on a removed node for which no database waits any longer.
pub(super) fn release_anonymous(tx: &mut Tx<'_>, name: &DeploymentName) {
    let state = &*tx.state;
    let unused = select(state, |copy| {
        let service = &copy.part.service;
        if copy.group.deployment != *name || copy.part.kind != PartKind::Anonymous {
            return false;
        }
        if !state.nodes.contains_key(&copy.key.node) {
            return !state.is_at_database_home(copy);
        }
        matches!(copy.role, Role::Primary | Role::Retired)
            && !state.keeps_anonymous_volumes(&(name.clone(), service.clone()))
    });
    for copy in &unused {
        match copy.key.number {
            0 => _ = tx.state.take::<VolumeCopy>(&copy.key),
            _ => have_removed(tx, copy),
        }
    }
    if !unused.is_empty() {
        switch::complete(tx);
    }
}

/// Drops the copies of a removed node, except those of lost data, which its host may bring back.
pub(super) fn remove_node(tx: &mut Tx<'_>, node: &NodeId) {
    let state = &*tx.state;
    let gone = select(state, |copy| {
        let is_lost = (copy.role == Role::Primary || copy.role.is_set_aside())
            && (copy.part.kind != PartKind::Anonymous || state.is_at_database_home(copy))
            && state.primary_copy(&copy.key.name, node).is_some();
        copy.key.node == *node && !is_lost
    });
    for copy in &gone {
        tx.state.take::<VolumeCopy>(&copy.key);
    }
}

/// Passes the copies of lost data on to its host, which has joined again. Any other node has been
/// given the data under its plain name.
pub(in crate::apply) fn adopt(tx: &mut Tx<'_>, name: &str, from: &NodeId, to: &NodeId) {
    let is_same_host = tx.state.returned_node(from).is_some_and(|returned| returned.id == *to);
    let copies = select(tx.state, |copy| copy.key.name == name && copy.key.node == *from);
    forget(tx, name, from);
    if is_same_host && tx.state.primary_copy(name, to).is_none() {
        for copy in copies {
            tx.state.put(VolumeCopy { key: CopyKey { node: to.clone(), ..copy.key }, ..copy });
        }
    }
}

/// Drops the copies of data that is given up on a removed node.
pub(in crate::apply) fn forget(tx: &mut Tx<'_>, name: &str, node: &NodeId) {
    for copy in select(tx.state, |copy| copy.key.name == name && copy.key.node == *node) {
        tx.state.take::<VolumeCopy>(&copy.key);
    }
}

/// Returns true if the plain name of a volume is a diverged copy, which must not go with the volume.
pub(in crate::apply) fn has_diverged_original(state: &State, volume: &Volume) -> bool {
    let key = CopyKey { name: volume.name.clone(), node: volume.node.clone(), number: 0 };
    state.volume_copies.get(&key).is_some_and(|copy| copy.role == Role::Diverged)
}

/// Returns true if the plain name on a node is data that a restore has replaced, and nothing there
/// has taken its place.
pub(in crate::apply) fn is_replaced(state: &State, name: &str, node: &NodeId) -> bool {
    state.copies_named(name).any(|copy| copy.key.node == *node)
        && state.primary_copy(name, node).is_none()
}
