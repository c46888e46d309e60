//! The choice of a standby's node.
//!
//! It passes the filters of a move, and has the architecture of the primary's node. Among those that
//! do, the order is: in another zone, steady, with the most memory that is not reserved, with the
//! fewest standbys, and by name.
//!
//! Tested by `tests/scheduler/standbys.rs`.

use crate::cluster::node_status::SilentNodes;
use crate::data::move_room;
use crate::placement::allocations::Allocations;
use crate::placement::capacity::{ClusterCapacity, NodeCapacity};
use crate::placement::filter::{self, Reason};
use jaco_model::entity::{Node, PathTraffic};
use jaco_model::{ErrorCode, Fault, NodeId, NodeName};
use jaco_state::{DataGroup, State};
use std::cmp::Reverse;

/// The number of nodes whose reasons an error lists.
const REASONS_MAX: usize = 10;

/// Returns the node on which the leader would place the standby of a group whose data is on `source`.
///
/// # Errors
///
/// Returns `unschedulable` with the reason of each node if none fits.
pub fn standby_node(state: &State, group: &DataGroup, source: &Node) -> Result<NodeId, Fault> {
    let mut allocations = Allocations::default();
    allocations.update(state);
    let silent = SilentNodes::default();
    let cluster = ClusterCapacity::of(state, &allocations, &silent, state.cluster_time());
    choose(state, cluster, group, source, None)
}

/// Like [`standby_node`], among the nodes other than `left`.
pub(crate) fn choose(
    state: &State,
    mut cluster: ClusterCapacity<'_>,
    group: &DataGroup,
    source: &Node,
    left: Option<&NodeId>,
) -> Result<NodeId, Fault> {
    let named = named_node(group, source);
    let is_candidate = |entry: &&NodeCapacity<'_>| {
        entry.node.id != source.id
            && Some(&entry.node.id) != left
            && named.is_none_or(|name| *name == entry.node.name)
    };
    let mut ranked = Vec::from_iter(cluster.nodes().iter().filter(is_candidate));
    ranked.sort_by_cached_key(|entry| {
        let node = entry.node;
        let n_standbys = state.placed_standbys().filter(|(_, place)| place.node == node.id).count();
        let is_in_same_zone = node.zone() == source.zone();
        let is_unsteady = entry.is_flapping || entry.is_silent;
        (is_in_same_zone, is_unsteady, Reverse(free_memory(entry)), n_standbys, node.name.clone())
    });
    let candidates: Vec<&Node> = ranked.into_iter().map(|entry| entry.node).collect();
    let mut reasons = Vec::new();
    for node in candidates {
        let rejection = filter::check_available(state, node)
            .or_else(|| check_architecture(source, node))
            .or_else(|| check_path(source, node))
            .or_else(|| move_room::rejection_of_group(state, &mut cluster, group, node));
        match rejection {
            Some(reason) => reasons.push(format!("{}: {}", node.name, reason.code)),
            None => return Ok(node.id.clone()),
        }
    }
    Err(no_node(named, reasons))
}

/// Returns the node of `standby.node`, which holds only while the primary is elsewhere.
pub(crate) fn named_node<'a>(group: &'a DataGroup, source: &Node) -> Option<&'a NodeName> {
    group.standby.as_ref()?.node.as_ref().filter(|name| **name != source.name)
}

/// Rejects a node that could misread the files of a database.
pub(crate) fn check_architecture(source: &Node, node: &Node) -> Option<Reason> {
    if node.facts.platform == source.facts.platform {
        return None;
    }
    Some(Reason::new("other_architecture"))
}

/// Rejects a node that the source cannot send the data to.
pub(crate) fn check_path(source: &Node, node: &Node) -> Option<Reason> {
    if node.paths.is_broken(&source.id, PathTraffic::Control) {
        return Some(Reason::new(Node::PATH_BROKEN));
    }
    None
}

fn free_memory(entry: &NodeCapacity<'_>) -> u64 {
    let facts = &entry.node.facts;
    let offered = facts.capacity.memory.saturating_sub(facts.reserved.memory);
    offered.saturating_sub(entry.allocated.used.memory)
}

fn no_node(named: Option<&NodeName>, mut reasons: Vec<String>) -> Fault {
    // The ranks change with every replica, and the stored reason must not.
    reasons.sort();
    reasons.truncate(REASONS_MAX);
    let (message, hint) = match named {
        Some(name) if reasons.is_empty() => {
            (format!("there is no node {name}"), "correct `standby.node`, or remove it")
        }
        None if reasons.is_empty() => {
            ("the cluster has no other node".to_owned(), "let a second node join the cluster")
        }
        Some(_) | None => (
            format!("no node can take the standby ({})", reasons.join(", ")),
            "it needs a node of the same architecture on which all of its services could run",
        ),
    };
    Fault::new(ErrorCode::Unschedulable, message).with("hint", hint)
}
