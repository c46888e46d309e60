//! Says what becomes of the entry in `jaco plan --without-node`.
//!
//! Tested by `actors/edge/api/src/tests/traffic/entry.rs`.

use jaco_endpoints::view::PlannedEntry;
use jaco_model::NodeName;
use jaco_model::command::EntryChange;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::prose::list;
use jaco_queries::{
    entry_address, entry_candidates, plan_entry, reaches_majority, wanted_entry_records,
};
use jaco_reports::entry_obstacles;
use jaco_state::{State, host_of};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the outcome of the loss of the `absent` nodes, if there are any and an entry is set.
pub(crate) fn without(state: &State, absent: &BTreeSet<NodeName>) -> Option<PlannedEntry> {
    if absent.is_empty() {
        return None;
    }
    let subject = match state.entry_settings()?.address {
        Some(address) => address.ipv4.to_string(),
        None => "the DNS records".to_owned(),
    };
    let mut after = state.clone();
    for node in state.nodes.values().filter(|node| absent.contains(&node.name)) {
        let lost = Node { status: NodeStatus::Down, ..Node::clone(node) };
        after.nodes.insert(lost.id.clone(), Arc::new(lost));
    }
    Some(match outcome(state, &after) {
        Ok(phrase) => PlannedEntry { survives: true, message: format!("{subject} {phrase}") },
        Err(cause) => {
            PlannedEntry { survives: false, message: format!("{subject} could not move: {cause}") }
        }
    })
}

/// Returns the rest of a sentence about the entry, or the reason why it cannot move.
fn outcome(before: &State, after: &State) -> Result<String, String> {
    let down = after.nodes.values().filter(|node| node.status == NodeStatus::Down);
    let down = BTreeSet::from_iter(down.map(|node| node.id.clone()));
    let dialled = dialled_nodes(before);
    if !dialled.is_empty() && !dialled.iter().any(|node| down.contains(&node.id)) {
        return Ok(format!("would stay on {}", names(&dialled)));
    }
    if !reaches_majority(after, &down) {
        return Err("the cluster would have no majority".to_owned());
    }
    let now = after.cluster_time();
    let candidates = entry_candidates(after, now);
    if candidates.is_empty() {
        return Err(format!("no node could hold the entry ({})", entry_obstacles(after, now)));
    }
    if entry_address(after).is_some()
        && let Some(EntryChange::Move { to: Some(next), .. }) = plan_entry(after, now).change
    {
        return Ok(format!("would move to {}", host_of(after, &next)));
    }
    Ok(format!("would lead only to {}", names(&candidates)))
}

/// Returns the holder of the address, or without an address the nodes that the names lead to.
fn dialled_nodes(state: &State) -> Vec<&Node> {
    if entry_address(state).is_some() {
        return Vec::from_iter(state.entry_holder());
    }
    let now = state.cluster_time();
    let Some(records) = wanted_entry_records(state, now) else { return Vec::new() };
    let mut nodes = entry_candidates(state, now);
    nodes.retain(|node| {
        state.entry_report(&node.id).is_some_and(|report| {
            report.host.public.iter().any(|address| records.addresses.contains(address))
        })
    });
    nodes
}

fn names(nodes: &[&Node]) -> String {
    list(nodes.iter().map(|node| &node.name))
}
