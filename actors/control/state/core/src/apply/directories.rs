//! Records the node on which each host directory was last written. A record outlives its service,
//! so that one which returns, by a rollback or under any name, does not start on an older copy. It
//! also outlives its node, in the tombstone, until it is adopted or given up.

use super::Tx;
use crate::{State, host_of};
use jaco_model::entity::{Instance, Node, Slot, Tombstone, WrittenFolder};
use jaco_model::{ErrorCode, Fault, NodeId, level};

/// Moves the records of an instance's directories to its node.
pub(super) fn record(tx: &mut Tx<'_>, instance: &Instance) {
    for folder in written_by(tx.state, instance) {
        move_to(tx, &folder, &instance.node);
    }
}

/// Returns the records for the tombstone of `node`. Its last instances may have started below
/// feature level 6, or before another service wrote to the same path on another node.
pub(super) fn left_on(state: &State, node: &Node) -> Vec<WrittenFolder> {
    let last = state.last_of_empty_slots().filter(|it| *state.data_node(it) == node.id);
    let mut folders: Vec<_> = last.flat_map(|it| written_by(state, it)).collect();
    for folder in &node.folders {
        if !folders.iter().any(|it| it.is_same(folder)) {
            folders.push(folder.clone());
        }
    }
    folders
}

/// Passes the directory `path` of the removed node `from` to a member.
pub(super) fn adopt(tx: &mut Tx<'_>, path: &str, from: &NodeId, to: &NodeId) -> Result<(), Fault> {
    let state = &*tx.state;
    for replica in state.replicas.values() {
        let Some(last) = replica.past.last().filter(|it| it.node == *from) else { continue };
        let folders = written_by(state, last);
        if !folders.iter().any(|it| it.path == path) {
            continue;
        }
        let mut located = folders.iter().filter_map(|it| Some((it, state.node_of_folder(it)?)));
        if let Some((other, node)) = located.find(|(it, node)| it.path != path && *node != to) {
            let (id, host) = (&replica.id, host_of(state, node));
            let message = format!("{id} also writes to {}, which is on {host}", other.path);
            return Err(Fault::new(ErrorCode::InUse, message).with("name", path).with("by", id));
        }
    }
    for folder in give_up(tx, path, from) {
        move_to(tx, &folder, to);
    }
    Ok(())
}

/// Removes and returns the records of `path` on the removed node `node`.
pub(super) fn give_up(tx: &mut Tx<'_>, path: &str, node: &NodeId) -> Vec<WrittenFolder> {
    let mut tombstones = tx.state.tombstones.values();
    let Some(tombstone) = tombstones.find(|it| it.node == *node && !it.rejoined).cloned() else {
        return Vec::new();
    };
    let (taken, folders): (Vec<_>, _) =
        tombstone.folders.iter().cloned().partition(|it| it.path == path);
    if !taken.is_empty() {
        tx.state.put(Tombstone { folders, ..Tombstone::clone(&tombstone) });
        // A replica of any deployment may be waiting for the path.
        for name in tx.state.deployments.clone().keys() {
            tx.mark_changed(name);
        }
    }
    taken
}

fn written_by(state: &State, instance: &Instance) -> Vec<WrittenFolder> {
    let Instance { deployment, slot, node, .. } = instance;
    let specs = state.specs_of(instance).or_else(|| state.current_specs_of(instance));
    // The slot of a global service goes with its node.
    let is_recorded =
        state.feature_level() >= level::WRITTEN_FOLDERS && matches!(slot, Slot::Index(_));
    let Some((_, service)) = specs.filter(|_| is_recorded) else { return Vec::new() };
    state.folders_on(node, deployment, service, slot, Some(instance))
}

pub(super) fn move_to(tx: &mut Tx<'_>, folder: &WrittenFolder, to: &NodeId) {
    let is_outdated = |node: &Node| match node.id == *to {
        true => !node.folders.contains(folder),
        false => node.folders.iter().any(|it| it.is_same(folder)),
    };
    let outdated = tx.state.nodes.values().filter(|it| is_outdated(it));
    for mut node in outdated.map(|it| Node::clone(it)).collect::<Vec<_>>() {
        node.folders.retain(|it| !it.is_same(folder));
        node.folders.extend((node.id == *to).then(|| folder.clone()));
        node.folders.drain(..node.folders.len().saturating_sub(WrittenFolder::KEPT));
        tx.state.put(node);
    }
}
