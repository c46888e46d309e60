//! The reason for the stop of an instance. The scheduler's steps carry none, so it is derived from
//! the state.

use crate::{State, host_of, target_hash, wanted_count};
use jaco_model::entity::{Desired, Instance, NodeStatus, Replica, Slot};

/// Returns the reason for the retirement of an instance. Runs store it too.
pub fn why_retired(state: &State, instance: &Instance) -> String {
    if let Some(cause) = state.stop_cause(instance) {
        return cause.message.clone();
    }
    let name = &instance.deployment;
    let service = &instance.service;
    let Some(deployment) =
        state.deployments.get(name).filter(|deployment| deployment.deleting.is_none())
    else {
        return "the deployment is deleted".to_owned();
    };
    let Some((_, spec)) = state.current_specs_of(instance) else {
        return "the service was removed".to_owned();
    };
    if deployment.stopped.contains(service) {
        return "the service is stopped".to_owned();
    }
    if let Some(operation) = state.restore_locking_slot(&instance.id.replica) {
        if operation.as_move().is_some() {
            return format!("it moves to {} with its data", host_of(state, &operation.node));
        }
        if operation.as_upgrade().is_some() {
            return "its data is upgraded".to_owned();
        }
        if operation.is_undo() {
            return "a rollback takes code and data back".to_owned();
        }
        return "a restore replaces its data".to_owned();
    }
    if target_hash(state, name, service) != Some(instance.spec_hash.as_str()) {
        return format!("update to revision {}", deployment.revision);
    }
    let is_restarted = |replica: &Replica| replica.restart_nonce > instance.restart_nonce;
    let is_surplus = || {
        let n_slots = state.replicas_of(&(name.clone(), service.clone())).count();
        n_slots > wanted_count(state, deployment, spec) as usize
    };
    let is_superseded =
        state.instances_of(&instance.id.replica).any(|other| other.id > instance.id);
    let has_predecessor = state
        .instances_of(&instance.id.replica)
        .any(|other| other.id < instance.id && other.desired == Desired::Run);
    node_problem(state, instance).unwrap_or_else(|| {
        let reason = match instance.slot {
            _ if state
                .replicas
                .get(&instance.id.replica)
                .is_some_and(|replica| is_restarted(replica)) =>
            {
                "restart"
            }
            _ if instance.status.fault.is_some() => "it has failed",
            Slot::Index(_) if is_surplus() => "scaled down",
            Slot::Node(_) if is_surplus() => "the service no longer runs on this node",
            _ if has_predecessor && !is_superseded => "the earlier instance stays",
            Slot::Index(_) | Slot::Node(_) => "it is replaced",
        };
        reason.to_owned()
    })
}

/// Returns the reason why the instance cannot stay on its node, if there is one.
pub(crate) fn node_problem(state: &State, instance: &Instance) -> Option<String> {
    let problem = match state.nodes.get(&instance.node) {
        None => "was removed",
        Some(node) if node.status == NodeStatus::Down => "is down",
        Some(node) if node.lacks_engine() => "has lost its Docker Engine",
        Some(node) if state.is_being_drained(&node.id) => "is drained",
        Some(_) => return None,
    };
    Some(format!("{} {problem}", host_of(state, &instance.node)))
}
