//! How many replicas a service should have, and which nodes its hard rules allow, apart from room.

use crate::State;
use jaco_model::ReplicaId;
use jaco_model::entity::{Deployment, Desired, Node, NodeStatus, Slot};
use jaco_model::spec::{Placement, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many replicas a service should have now; for a global one, its eligible nodes.
pub fn wanted_count(state: &State, deployment: &Deployment, service: &ServiceSpec) -> u32 {
    state.wanted_replicas(deployment, service).unwrap_or_else(|| {
        let nodes = eligible_nodes(state, &service.placement).count();
        u32::try_from(nodes).unwrap_or(u32::MAX)
    })
}

/// The nodes that may take work and that a placement's hosts and constraints allow, by id.
pub fn eligible_nodes<'a>(
    state: &'a State,
    placement: &'a Placement,
) -> impl Iterator<Item = &'a Arc<Node>> {
    let takes_work = |node: &&Arc<Node>| node.status == NodeStatus::Ready && node.schedulable;
    state.nodes.values().filter(takes_work).filter(|node| placement.admits(node))
}

/// The replicas that run on a node although their placement no longer allows it. Those of global
/// services leave by themselves.
pub fn misplaced<'a>(state: &'a State, node: &Node) -> BTreeSet<&'a ReplicaId> {
    let instances = state.instances_on(&node.id);
    let misplaced = instances.filter(|instance| {
        instance.desired == Desired::Run
            && matches!(instance.slot, Slot::Index(_))
            && state
                .current_specs_of(instance)
                .is_some_and(|(_, service)| !service.placement.admits(node))
    });
    misplaced.map(|instance| &instance.id.replica).collect()
}
