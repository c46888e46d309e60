//! The last failure in a deployment, its misplaced replicas, and the reason for a stop.

use jaco_model::entity::{Desired, Node, Slot};
use jaco_model::{DeploymentName, InstanceId, ReplicaId};
use jaco_state::{State, why_retired};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the failure details of the current revision or, after a rollback, of the previous one.
pub fn last_failure(state: &State, name: &DeploymentName) -> BTreeMap<String, String> {
    let current = state.current(name);
    let is_rollback = current.is_some_and(|record| record.restored_from.is_some());
    let undone = match state.deployments.get(name).and_then(|deployment| deployment.previous) {
        Some(previous) if is_rollback => state.revision(name, previous),
        _ => None,
    };
    let failed = current.into_iter().chain(undone).find(|record| record.failure.is_some());
    failed.map(|record| record.failure_details()).unwrap_or_default()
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

/// Explains to the client of a session why the container of an instance stops.
pub fn explain_stop(state: &State, id: &InstanceId) -> String {
    let reason = match state.instances.get(id) {
        Some(instance) if instance.desired == Desired::Stop => why_retired(state, instance),
        Some(_) => "its container is restarted".to_owned(),
        None => "it was removed".to_owned(),
    };
    format!("{id} is stopping ({reason})")
}
