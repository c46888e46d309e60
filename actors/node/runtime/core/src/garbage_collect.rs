//! Finds the networks and volumes that can be removed, and volume changes that need a report.

use crate::copies::volume_location;
use crate::networks_volumes::Resources;
use crate::task::{Phase, Task};
use jaco_model::command::VolumeReport;
use jaco_model::entity::Scope;
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Engine names of the networks that a local instance uses or a deployment declares. An unused
/// network with a subnet from the pool is needed only while this node holds the block.
pub(crate) fn needed_networks(
    tasks: &BTreeMap<InstanceId, Task>,
    state: &State,
    node: &NodeId,
    planned: &BTreeSet<String>,
) -> BTreeSet<String> {
    let used = present(tasks).flat_map(Task::resource_names);
    let alive = state.deployments.values().filter(|deployment| deployment.deleting.is_none());
    let declared = alive
        .filter_map(|deployment| state.current(&deployment.name))
        .flat_map(|r| r.spec.networks.keys().map(|key| r.spec.scope_of(key)));
    let stays = |scope: &Scope| {
        !planned.contains(&scope.engine_name()) || state.block(scope, node).is_some()
    };
    used.chain(declared.filter(stays).map(|scope| scope.engine_name())).collect()
}

/// Marks the stopped containers that refer to replaced networks.
pub(crate) fn mark_stale_networks(
    tasks: &mut BTreeMap<InstanceId, Task>,
    replaced: &BTreeSet<String>,
) {
    for task in tasks.values_mut().filter(|_| !replaced.is_empty()) {
        let is_bound = task.resource_names().iter().any(|name| replaced.contains(name));
        task.has_stale_network |= is_bound && task.container.is_some();
    }
}

/// Engine names of the volumes that are marked for removal and that no local container uses. Of a
/// volume with copies, that is only the primary.
pub(crate) fn unwanted_volumes(
    tasks: &BTreeMap<InstanceId, Task>,
    state: &State,
    node: &NodeId,
) -> Vec<String> {
    let removing = removing(state, node);
    if removing.is_empty() {
        return Vec::new();
    }
    let used: BTreeSet<String> = present(tasks).flat_map(Task::resource_names).collect();
    let unused = removing.into_keys().filter(|name| !used.contains(name));
    unused.filter_map(|name| volume_location(state, &name, node)).collect()
}

/// Volumes whose creation or removal on this node is not in the state yet.
pub(crate) fn unreported_volumes(
    tasks: &BTreeMap<InstanceId, Task>,
    state: &State,
    node: &NodeId,
    resources: &Resources,
) -> BTreeMap<String, VolumeReport> {
    let mut reports: BTreeMap<String, VolumeReport> = removing(state, node)
        .into_iter()
        .filter(|(name, _)| {
            volume_location(state, name, node).is_none_or(|it| resources.lacks_volume(&it))
        })
        .collect();
    // The container of a finished job stays on a retired copy, which is no volume any more.
    for task in present(tasks).filter(|task| task.listed && !task.has_stale_copy(state)) {
        // A container proves that its volumes exist, even those that an observation does not list.
        let exists = |it: &VolumeReport| {
            volume_location(state, &it.name, node)
                .is_some_and(|name| task.container.is_some() || resources.has_volume(&name))
        };
        let user = task.data_user();
        let created = user.unrecorded_volumes(state, node).filter(exists);
        reports.extend(created.map(|it| (it.name.clone(), it)));
    }
    reports
}

fn removing(state: &State, node: &NodeId) -> BTreeMap<String, VolumeReport> {
    // The content store removes written files.
    let here = state.removals_on(node).filter(|volume| !volume.is_written_file());
    let report = |volume: &std::sync::Arc<jaco_model::entity::Volume>| VolumeReport {
        name: volume.name.clone(),
        deployment: volume.deployment.clone(),
        key: volume.key.clone(),
        driver: volume.driver.clone(),
        present: false,
    };
    here.map(|volume| (volume.name.clone(), report(volume))).collect()
}

fn present(tasks: &BTreeMap<InstanceId, Task>) -> impl Iterator<Item = &Task> {
    tasks.values().filter(|task| !matches!(task.phase, Phase::Gone))
}
