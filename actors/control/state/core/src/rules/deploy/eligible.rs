//! Desired replica counts, and the nodes that placement rules allow regardless of capacity.

use crate::State;
use jaco_model::entity::{Deployment, Node, NodeStatus};
use jaco_model::spec::{Placement, ServiceSpec};
use std::sync::Arc;

/// Returns the desired number of replicas. For a global service, this is the number of eligible
/// nodes.
pub fn wanted_count(state: &State, deployment: &Deployment, service: &ServiceSpec) -> u32 {
    state.wanted_replicas(deployment, service).unwrap_or_else(|| {
        let nodes = eligible_nodes(state, &service.placement).count();
        u32::try_from(nodes).unwrap_or(u32::MAX)
    })
}

/// Returns the schedulable nodes that satisfy the hosts and constraints, sorted by id.
pub fn eligible_nodes<'a>(
    state: &'a State,
    placement: &'a Placement,
) -> impl Iterator<Item = &'a Arc<Node>> {
    let is_schedulable = |node: &&Arc<Node>| node.status == NodeStatus::Ready && node.schedulable;
    state.nodes.values().filter(is_schedulable).filter(|node| placement.admits(node))
}
