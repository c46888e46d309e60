//! Reports about a node: its own status, facts, restarts and audit events, and the defects and broken
//! paths that the leader has found.

use super::membership;
use crate::apply::Tx;
use crate::apply::traffic::address;
use jaco_model::command::{DaemonRestart, NodeEvent, Reply};
use jaco_model::entity::{BrokenPath, Defect, Defects, Node, NodeFacts, NodeStatus};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::{BTreeMap, BTreeSet};

pub(in crate::apply) fn report_node(
    tx: &mut Tx<'_>,
    id: &NodeId,
    status: NodeStatus,
    facts: &NodeFacts,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id) else {
        tx.emit_dropped(unknown_node(id));
        return Ok(Reply::Done);
    };
    address::check_mesh_key(tx.state, id, facts.mesh.as_ref())?;
    let mut node = node.as_ref().clone();
    // Only the leader marks a node as down or up. A node's own report can do neither.
    if node.status != NodeStatus::Down && status != NodeStatus::Down {
        node.status = status;
    }
    let lacked_engine = node.lacks_engine();
    node.facts = facts.clone();
    if node.lacks_engine() != lacked_engine {
        node.engine_since = Some(tx.now);
    }
    crate::apply::events::node(tx, &node);
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
    }
    Ok(Reply::Done)
}

pub(in crate::apply) fn report_restart(
    tx: &mut Tx<'_>,
    id: &NodeId,
    restart: &DaemonRestart,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id).cloned() else { return Err(unknown_node(id)) };
    crate::apply::events::daemon_restarted(tx, &node.name, restart);
    Ok(Reply::Done)
}

/// Replaces the defects of a node. A node that applies no entry can neither report nor obey, so it
/// goes down. The failure detector declares it up once it has applied that entry.
pub(in crate::apply) fn set_defects(
    tx: &mut Tx<'_>,
    id: &NodeId,
    defects: &Defects,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id) else { return Err(unknown_node(id)) };
    let mut node = node.as_ref().clone();
    let was_stalled = node.has_defect(Defect::LogStalled);
    node.defects.clone_from(defects);
    let has_stalled = node.has_defect(Defect::LogStalled) && !was_stalled;
    let next_epoch = node.liveness_epoch.saturating_add(1);
    crate::apply::events::node(tx, &node);
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
    }
    if has_stalled {
        return membership::set_liveness(tx, id, false, next_epoch, &[]);
    }
    Ok(Reply::Done)
}

/// Replaces the broken paths of all nodes. A path to a node that has been removed is left out.
pub(in crate::apply) fn set_paths(
    tx: &mut Tx<'_>,
    broken: &BTreeSet<BrokenPath>,
    avoided: &BTreeSet<NodeId>,
) -> Reply {
    let nodes = tx.state.nodes.clone();
    for old in nodes.values() {
        let mut node = old.as_ref().clone();
        let own =
            broken.iter().filter_map(|path| Some((path.peer_of(&old.id)?.clone(), path.traffic)));
        node.paths.broken = own.filter(|(peer, _)| nodes.contains_key(peer)).collect();
        node.paths.is_avoided = avoided.contains(&old.id) && !node.paths.broken.is_empty();
        if node.paths.broken != old.paths.broken {
            node.paths.changed_at = Some(tx.now);
        }
        crate::apply::events::node(tx, &node);
        if tx.state.put(node) {
            tx.events.push(Event::NodeChanged(old.id.clone()));
        }
    }
    Reply::Done
}

/// Writes an audit entry for an event on a node. The facts are not verified.
pub(in crate::apply) fn record_node_event(
    tx: &mut Tx<'_>,
    id: &NodeId,
    sight: NodeEvent,
    facts: &BTreeMap<String, String>,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id) else { return Err(unknown_node(id)) };
    let host = ("host", node.name.to_string());
    let facts = facts.iter().filter(|(key, _)| *key != "host");
    let facts = facts.map(|(key, value)| (key.as_str(), value.clone()));
    let facts: Vec<_> = std::iter::once(host).chain(facts).collect();
    tx.audit(sight.audit_type(), &facts);
    Ok(Reply::Done)
}

pub(in crate::apply) fn unknown_node(id: &NodeId) -> Fault {
    let message = format!("node {id} is not a member");
    Fault::new(ErrorCode::NotFound, message).about_node().with_name(id)
}

/// Refuses a change of a member that is being removed.
pub(super) fn check_not_leaving(member: &Node) -> Result<(), Fault> {
    if member.leaving.is_none() {
        return Ok(());
    }
    let message = format!("node {} is being removed", member.name);
    Err(Fault::new(ErrorCode::Conflict, message).with("operation", "remove"))
}

/// Builds a `validation_failed` error.
pub(in crate::apply) fn invalid(message: impl Into<String>, field: &str, reason: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, message).with("field", field).with("reason", reason)
}
