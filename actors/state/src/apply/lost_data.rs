//! Data that was on a removed node: remembers host paths, and passes data on to a member.
//!
//! A volume's record outlives its node (`volume.rs`). A host path has no record of its own, so the
//! replicas that wrote to it remember it.

use super::Tx;
use super::node::unknown_node;
use crate::host_of;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, Replica, Slot, Volume};
use jaco_model::{ErrorCode, Fault, NodeId, level};
use std::sync::Arc;

/// Records the host directories of the replicas that ran last on a node which is being removed.
pub(super) fn record_paths(tx: &mut Tx<'_>, node: &NodeId) {
    if tx.state.feature_level() < level::LOST_DATA {
        return;
    }
    for replica in tx.state.replicas.clone().values() {
        // The slot of a global service goes with its node.
        let was_here = matches!(replica.slot, Slot::Index(_))
            && replica.past.last().is_some_and(|last| last.node == *node)
            && tx.state.instances_of(&replica.id).next().is_none();
        if was_here && replica.data_paths.is_empty() {
            let paths = tx.state.written_paths(replica, node).into_iter();
            let data_paths = paths.map(|path| (path, node.clone())).collect();
            tx.state.put(Replica { data_paths, ..replica.as_ref().clone() });
        }
    }
}

pub(super) fn adopt(
    tx: &mut Tx<'_>,
    name: &str,
    from: &NodeId,
    to: &NodeId,
) -> Result<Reply, Fault> {
    if !tx.state.nodes.contains_key(to) {
        return Err(unknown_node(to));
    }
    let lost = tx.state.lost_data().into_iter().find(|it| it.name == name && it.node == *from);
    match lost {
        Some(lost) if lost.is_path() => adopt_path(tx, name, from, to)?,
        Some(_) => adopt_volume(tx, name, from, to)?,
        None => {
            let message = format!("no removed node had a volume \"{name}\"");
            let fault = Fault::new(ErrorCode::NotFound, message);
            return Err(fault.with("kind", "volume").with("name", name));
        }
    }
    let (from, host) = (host_of(tx.state, from), host_of(tx.state, to));
    tx.audit(
        AuditType::VolumeAdopt,
        &[("volume", name.to_owned()), ("from", from), ("host", host)],
    );
    Ok(Reply::Done)
}

fn adopt_volume(tx: &mut Tx<'_>, name: &str, from: &NodeId, to: &NodeId) -> Result<(), Fault> {
    let key = (name.to_owned(), from.clone());
    let Some(lost) = tx.state.volumes.get(&key).cloned() else { return Ok(()) };
    let is_same_host = tx.state.returned_node(from).is_some_and(|node| node.id == *to);
    let own = tx.state.volumes.get(&(name.to_owned(), to.clone()));
    // Below feature level 6, a host that returns reports its volume beside the old record.
    if own.is_some_and(|own| own.removing || !is_same_host) {
        let message = format!("{} has its own volume \"{name}\" already", host_of(tx.state, to));
        return Err(Fault::new(ErrorCode::AlreadyExists, message)
            .with("kind", "volume")
            .with("name", name));
    }
    let slot = own.and_then(|own| own.slot.clone()).or_else(|| lost.slot.clone());
    // On another host, somebody has made the volume by hand.
    let adopted = lost.adopted || !is_same_host;
    tx.state.take::<Volume>(&key);
    tx.state.put(Volume { node: to.clone(), slot, adopted, ..lost.as_ref().clone() });
    tx.mark_changed(&lost.deployment);
    Ok(())
}

fn adopt_path(tx: &mut Tx<'_>, path: &str, from: &NodeId, to: &NodeId) -> Result<(), Fault> {
    let writers = writers(tx, path, from);
    for replica in &writers {
        let mut found = replica.data_paths.iter();
        let apart = found.find(|(_, node)| *node != to && tx.state.nodes.contains_key(*node));
        if let Some((other, node)) = apart {
            let (id, host) = (&replica.id, host_of(tx.state, node));
            let message = format!("{id} also writes to {other}, which is on {host}");
            return Err(Fault::new(ErrorCode::InUse, message).with("name", path).with("by", id));
        }
    }
    for replica in writers {
        let mut replica = replica.as_ref().clone();
        replica.data_paths.insert(path.to_owned(), to.clone());
        tx.mark_changed(&replica.deployment);
        tx.state.put(replica);
    }
    Ok(())
}

/// Gives up a host path of a removed node. Returns false if no replica remembers it.
pub(super) fn forget_path(tx: &mut Tx<'_>, path: &str, node: &NodeId) -> bool {
    let writers = writers(tx, path, node);
    for replica in &writers {
        let mut replica = replica.as_ref().clone();
        replica.data_paths.remove(path);
        tx.mark_changed(&replica.deployment);
        tx.state.put(replica);
    }
    !writers.is_empty()
}

fn writers(tx: &Tx<'_>, path: &str, node: &NodeId) -> Vec<Arc<Replica>> {
    let replicas = tx.state.replicas.values();
    replicas.filter(|it| it.data_paths.get(path) == Some(node)).cloned().collect()
}
