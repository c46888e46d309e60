//! Records the node on which each host directory was last written. A record outlives its service,
//! so that one which returns, by a rollback or under any name, does not start on an older copy. It
//! also outlives its node, in the tombstone, until it is adopted or given up.

use crate::apply::{Tx, replay};
use crate::{State, host_of};
use jaco_model::entity::{Instance, Node, Slot, Tombstone, WrittenDirectory};
use jaco_model::{ErrorCode, Fault, NodeId};

/// Moves the records of an instance's directories to its node.
pub(in crate::apply) fn record(tx: &mut Tx<'_>, instance: &Instance) {
    for directory in written_by(tx.state, instance) {
        move_to(tx, &directory, &instance.node);
    }
}

/// Returns the records for the tombstone of `node`. Its last instances may have started below
/// feature level 6, or before another service wrote to the same path on another node.
pub(in crate::apply) fn left_on(state: &State, node: &Node) -> Vec<WrittenDirectory> {
    let last = state.last_of_empty_slots().filter(|last| *state.data_node(last) == node.id);
    let mut directories: Vec<_> = last.flat_map(|last| written_by(state, last)).collect();
    for directory in &node.directories {
        if !directories.iter().any(|known| known.is_same(directory)) {
            directories.push(directory.clone());
        }
    }
    directories
}

/// Passes the directory `path` of the removed node `from` to a member.
pub(in crate::apply) fn adopt(
    tx: &mut Tx<'_>,
    path: &str,
    from: &NodeId,
    to: &NodeId,
) -> Result<(), Fault> {
    let state = &*tx.state;
    for replica in state.replicas.values() {
        let Some(last) = replica.past.last().filter(|last| last.node == *from) else { continue };
        let directories = written_by(state, last);
        if !directories.iter().any(|written| written.path == path) {
            continue;
        }
        let mut located =
            directories.iter().filter_map(|other| Some((other, state.node_of_directory(other)?)));
        if let Some((other, node)) = located.find(|(other, node)| other.path != path && *node != to)
        {
            let id = &replica.id;
            let host = host_of(state, node);
            let message = format!("{id} also writes to {}, which is on {host}", other.path);
            return Err(Fault::new(ErrorCode::InUse, message).with_name(path).with_user(id));
        }
    }
    for directory in give_up(tx, path, from) {
        move_to(tx, &directory, to);
    }
    Ok(())
}

/// Removes and returns the records of `path` on the removed node `node`.
pub(in crate::apply) fn give_up(
    tx: &mut Tx<'_>,
    path: &str,
    node: &NodeId,
) -> Vec<WrittenDirectory> {
    let mut tombstones = tx.state.tombstones.values();
    let Some(tombstone) =
        tombstones.find(|tombstone| tombstone.node == *node && !tombstone.rejoined).cloned()
    else {
        return Vec::new();
    };
    let (taken, directories): (Vec<_>, _) =
        tombstone.directories.iter().cloned().partition(|written| written.path == path);
    if !taken.is_empty() {
        tx.state.put(Tombstone { directories, ..Tombstone::clone(&tombstone) });
        // A replica of any deployment may be waiting for the path.
        for name in tx.state.deployments.clone().keys() {
            tx.mark_changed(name);
        }
    }
    taken
}

fn written_by(state: &State, instance: &Instance) -> Vec<WrittenDirectory> {
    let Instance { deployment, slot, node, .. } = instance;
    // The slot of a global service goes with its node.
    let is_recorded =
        !state.predates(replay::WRITTEN_DIRECTORIES) && matches!(slot, Slot::Index(_));
    if !is_recorded {
        return Vec::new();
    }
    let specs = state.specs_of(instance).or_else(|| state.current_specs_of(instance));
    let Some((_, service)) = specs else { return Vec::new() };
    state.directories_on(node, deployment, service, slot, Some(instance))
}

pub(in crate::apply) fn move_to(tx: &mut Tx<'_>, directory: &WrittenDirectory, to: &NodeId) {
    let is_outdated = |node: &Node| {
        if node.id == *to {
            return !node.directories.contains(directory);
        }
        node.directories.iter().any(|written| written.is_same(directory))
    };
    let outdated = tx.state.nodes.values().filter(|node| is_outdated(node));
    for mut node in outdated.map(|node| Node::clone(node)).collect::<Vec<_>>() {
        node.directories.retain(|written| !written.is_same(directory));
        if node.id == *to {
            node.directories.push(directory.clone());
        }
        node.directories.drain(..node.directories.len().saturating_sub(WrittenDirectory::KEPT));
        tx.state.put(node);
    }
}
