//! Instance queries: the desired spec of a replica, and the instance and state shown for it.

use crate::State;
use jaco_model::entity::{Desired, Instance, InstanceState, Node, NodeStatus, Replica};
use jaco_model::exit::MemoryLimit;
use jaco_model::{DeploymentName, Fault, NodeId, ServiceName};
use std::sync::Arc;

impl State {
    /// Describes the last kill for lack of memory in the instance's container.
    pub fn memory_kill_in(&self, instance: &Instance) -> Option<Fault> {
        let time = instance.status.last_memory_kill()?;
        Some(MemoryLimit::of(self.spec_of(instance)?).kill_at(time))
    }
}

/// Returns the current spec hash of a service, or `None` if it was removed.
pub fn target_hash<'a>(
    state: &'a State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Option<&'a str> {
    state.current(deployment)?.hashes.get(service).map(String::as_str)
}

/// Returns true if the instance has the current spec hash and its slot's restart nonce.
pub fn is_up_to_date(state: &State, replica: &Replica, instance: &Instance) -> bool {
    target_hash(state, &replica.deployment, &replica.service) == Some(instance.spec_hash.as_str())
        && instance.restart_nonce == replica.restart_nonce
}

/// Returns the name of a current or removed node. Falls back to the id.
pub fn host_of(state: &State, id: &NodeId) -> String {
    let member = state.nodes.get(id).map(|node| node.name.to_string());
    let tombstone = state.tombstones.values().find(|tombstone| tombstone.node == *id);
    member
        .or_else(|| tombstone.map(|tombstone| tombstone.name.to_string()))
        .unwrap_or_else(|| id.to_string())
}

/// Returns the instance that represents a slot. Prefers active over retired, then ready over not
/// ready, then the newest.
pub fn shown_instance<'a>(state: &'a State, replica: &Replica) -> Option<&'a Arc<Instance>> {
    state.instances_of(&replica.id).max_by_key(|instance| {
        let wanted = instance.desired == Desired::Run;
        (wanted, shown_state(state, instance).is_ready(), instance.id.generation)
    })
}

/// Returns the state to display. While the node is down its last report is stale, so the instance
/// is `lost` unless it had already terminated.
pub fn shown_state(state: &State, instance: &Instance) -> InstanceState {
    match down_node_of(state, instance) {
        Some(_) => InstanceState::Lost,
        None => instance.status.state,
    }
}

/// Returns the instance's node if that node is down and the instance had not terminated.
pub fn down_node_of<'a>(state: &'a State, instance: &Instance) -> Option<&'a Node> {
    if instance.status.state.has_ended() {
        return None;
    }
    let node = state.nodes.get(&instance.node)?;
    (node.status == NodeStatus::Down).then_some(node)
}
