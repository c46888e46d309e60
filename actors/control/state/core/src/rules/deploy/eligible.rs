//! Desired replica counts, and the nodes that placement rules allow regardless of capacity.

use crate::State;
use jaco_model::ReplicaId;
use jaco_model::entity::{Deployment, Desired, Node, NodeStatus, Slot};
use jaco_model::spec::{Placement, ServiceSpec};
use std::collections::BTreeSet;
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

/// Returns the replicas on a node that their placement no longer allows. Global services are
/// excluded, because the scheduler removes their replicas automatically.
pub fn misplaced_replicas<'a>(state: &'a State, node: &Node) -> BTreeSet<&'a ReplicaId> {
    let instances = state.instances_on(&node.id);
    let misplaced = instances.filter(|instance| {
        instance.desired == Desired::Run
            && instance.run.is_none()
            && matches!(instance.slot, Slot::Index(_))
            && state
                .current_specs_of(instance)
                .is_some_and(|(_, service)| !service.placement.admits(node))
    });
    misplaced.map(|instance| &instance.id.replica).collect()
}
