//! Ends instances whose node cannot report it. A node that returns finds their containers missing
//! from the state, and removes them as orphans.

use super::report::end_instance;
use crate::State;
use crate::apply::{Tx, replay};
use jaco_model::entity::{Deployment, Desired, Instance, InstanceState, Node, NodeStatus};
use jaco_model::undo::AbandonedContainer;
use jaco_model::{DeploymentName, Millis, ReplicaId};
use std::collections::BTreeSet;

/// Time that a node gets to remove its orphans after it or its engine has returned.
const CLEANUP_TIME: Millis = Millis::secs(600);

/// Returns true if retiring the instance ends it at once, because it has no process and its node
/// cannot report.
pub(in crate::apply) fn ends_when_retired(tx: &Tx<'_>, instance: &Instance) -> bool {
    match tx.state.nodes.get(&instance.node) {
        Some(node) => {
            let is_over = instance.run.is_some()
                && tx.state.run_of(instance).is_none_or(|run| run.state.has_ended());
            node.status == NodeStatus::Down && (is_over || tx.state.outlives_node(instance))
        }
        None => true,
    }
}

/// Ends the instances of a slot if all of them are retired and on down nodes.
pub(in crate::apply) fn abandon(tx: &mut Tx<'_>, replica: &ReplicaId) {
    let is_abandoned = |instance: &Instance| {
        let node = tx.state.nodes.get(&instance.node);
        instance.desired == Desired::Stop
            && node.is_some_and(|node| node.status == NodeStatus::Down)
    };
    let instances: Vec<Instance> =
        tx.state.instances_of(replica).map(|instance| (**instance).clone()).collect();
    if !tx.state.predates(replay::LEFTOVERS) && instances.iter().all(is_abandoned) {
        for instance in instances {
            let from = instance.status.state;
            end_instance(tx, instance, from);
        }
    }
}

/// Returns the containers of a slot that may run on a node which cannot report.
pub(super) fn unreported_containers(state: &State, id: &ReplicaId) -> Vec<AbandonedContainer> {
    let mut instances: Vec<&Instance> = state.instances_of(id).map(|own| &**own).collect();
    instances.retain(|instance| state.may_have_process(instance));
    let past = state.replicas.get(id).into_iter().flat_map(|replica| &replica.past);
    instances.extend(past.filter(|instance| instance.status.state == InstanceState::Lost));
    instances.retain(|instance| state.is_silent_member(&instance.node));
    let container = |instance: &Instance| AbandonedContainer {
        node: instance.node.clone(),
        service: instance.service.clone(),
        revision: instance.revision,
    };
    instances.into_iter().map(container).collect()
}

/// Keeps those of a removed slot, which an undo must not pass.
pub(super) fn record(tx: &mut Tx<'_>, name: &DeploymentName, containers: Vec<AbandonedContainer>) {
    // Only a deploy with new code can be undone, and none is from below feature level 10.
    if containers.is_empty() || tx.state.deploys(name).is_empty() {
        return;
    }
    let Some(deployment) = tx.state.deployments.get(name) else { return };
    let mut deployment = Deployment::clone(deployment);
    deployment.abandoned.extend(containers);
    tx.state.put(deployment);
}

/// Returns the recorded containers of a deployment whose nodes still cannot report.
pub(super) fn still_abandoned(
    state: &State,
    name: &DeploymentName,
) -> BTreeSet<AbandonedContainer> {
    let all = state.deployments.get(name).into_iter().flat_map(|deployment| &deployment.abandoned);
    all.filter(|container| state.is_silent_member(&container.node)).cloned().collect()
}

/// Returns true if some node may have containers of ended instances. Their names must not be used
/// again, or the node would adopt them.
pub(in crate::apply) fn may_exist(tx: &Tx<'_>) -> bool {
    let may_have_some = |node: &Node| {
        let returned = node.liveness_since.max(node.engine_since);
        node.status == NodeStatus::Down
            || node.lacks_engine()
            || returned.is_some_and(|at| at.0.saturating_add(CLEANUP_TIME.0) > tx.now.0)
    };
    !tx.state.predates(replay::LEFTOVERS) && tx.state.nodes.values().any(|node| may_have_some(node))
}
