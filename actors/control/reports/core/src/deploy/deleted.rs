//! The meaning of "deleted", and what a deletion has yet to remove.
//!
//! A deletion does not wait for a node that is down or lacks its engine, because that wait is
//! unbounded. Such a node removes its part when it is back.

use crate::cluster::nodes::describe_work;
use jaco_model::entity::{InstanceState, Role, RunState};
use jaco_model::retired_deployment::{PendingTask, RetiredDeployment, RetiredTask};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// Returns true if the deployment is gone, and no node that can act has work of it, or a volume
/// to remove.
pub fn is_deleted(state: &State, name: &DeploymentName) -> bool {
    if state.deployments.contains_key(name) {
        return false;
    }
    let working = state.work_of(name).filter_map(|work| work.node);
    let removing = volumes_to_remove(state, name).map(|(_, node)| node);
    let retiring = retired_tasks(state, name).map(|(node, _)| node);
    !working.chain(removing).chain(retiring).any(|node| state.can_act(node))
}

/// Returns the error of a node that is up, and keeps failing to set the volumes aside or to erase them.
pub(crate) fn hindered_deletion(state: &State, name: &DeploymentName) -> Option<Fault> {
    let mut tasks = retired_tasks(state, name).filter(|(node, _)| state.can_act(node));
    tasks.find_map(|(node, pending)| state.hindered_retirement(name, node, pending))
}

/// Only a purge waits for the erasure of earlier deletions. It leaves nothing of the name.
fn retired_tasks<'a>(
    state: &'a State,
    name: &'a DeploymentName,
) -> impl Iterator<Item = (&'a NodeId, &'a PendingTask)> {
    let has_data = state.deleted_deployments.contains_key(name)
        || state.retired_deployments_of(name).any(RetiredDeployment::is_kept);
    let tasks = state.retired_deployments_of(name).flat_map(|retired| &retired.pending);
    tasks.filter(move |(_, pending)| match pending.task {
        RetiredTask::SetAside | RetiredTask::EraseUnmoved => true,
        RetiredTask::Erase => !has_data,
        RetiredTask::Return => false,
    })
}

/// Returns the members from which a deletion removes containers, or `with_volumes` also volumes.
pub fn nodes_to_clear<'a>(
    state: &'a State,
    name: &DeploymentName,
    with_volumes: bool,
) -> BTreeSet<&'a NodeId> {
    let mut nodes = BTreeSet::from_iter(state.instances_in(name).map(|instance| &instance.node));
    // The state gives up the instances and runs of a down node, whose containers stay there.
    let replicas = state.replicas.values().filter(|replica| replica.deployment == *name);
    let given_up = replicas
        .flat_map(|replica| &replica.past)
        .filter(|past| past.status.state == InstanceState::Lost && !state.can_act(&past.node));
    nodes.extend(given_up.map(|past| &past.node));
    let runs = state.runs.values().filter(|run| run.deployment == *name);
    let unknown = runs.filter(|run| run.state == RunState::Unknown);
    nodes.extend(unknown.filter_map(|run| run.node.as_ref()).filter(|node| !state.can_act(node)));
    if with_volumes {
        let own = state.volumes.values().filter(|volume| volume.deployment == *name);
        nodes.extend(own.filter(|volume| !state.is_adopted(volume)).map(|volume| &volume.node));
        let anonymous = state.unused_anonymous().into_iter();
        nodes
            .extend(anonymous.filter(|unused| unused.deployment == name).map(|unused| unused.node));
    }
    nodes.retain(|node| state.nodes.contains_key(*node));
    nodes
}

/// Returns the reason why something of a deleted deployment is still there. A node that cannot
/// act comes first.
pub fn deletion_obstacle(state: &State, name: &DeploymentName) -> Option<Fault> {
    let is_live =
        state.deployments.get(name).is_some_and(|deployment| deployment.deleting.is_none());
    if is_live {
        return None;
    }
    if let Some(fault) = hindered_deletion(state, name) {
        return Some(fault);
    }
    let work = state.work_of(name).filter_map(|work| Some((describe_work(&work), work.node?)));
    let volumes =
        volumes_to_remove(state, name).map(|(volume, node)| (format!("volume {volume}"), node));
    let retiring = retired_tasks(state, name).map(|(node, _)| ("its volumes".to_owned(), node));
    let all = work.chain(volumes).chain(retiring);
    let (left, node) = all.min_by_key(|(_, node)| state.can_act(node))?;
    let host = host_of(state, node);
    let fault = if state.can_act(node) {
        Fault::new(ErrorCode::InUse, format!("{host} is still removing {left}"))
    } else {
        let message = format!("{host} or its Docker is down, and has yet to remove {left}");
        let hint = format!("bring {host} back, or run `jaco node remove --force {host}`");
        Fault::new(ErrorCode::NodeLost, message).with("hint", hint)
    };
    Some(fault.with_host(host))
}

/// Returns each volume or copy of a deployment that is marked for removal, with its node.
fn volumes_to_remove<'a>(
    state: &'a State,
    name: &'a DeploymentName,
) -> impl Iterator<Item = (String, &'a NodeId)> {
    let volumes = state
        .volumes
        .values()
        .filter(move |volume| volume.removing && volume.deployment == *name)
        .map(|volume| (volume.name.clone(), &volume.node));
    let copies = state
        .volume_copies
        .values()
        .filter(move |copy| copy.role == Role::Removing && copy.group.deployment == *name)
        .map(|copy| (copy.location(), &copy.key.node));
    volumes.chain(copies)
}
