//! Finds the networks and volumes that can be removed, and volume changes that need a report.

use crate::copies::{has_stale_copy, volume_location};
use crate::networks_volumes::Resources;
use crate::operations::Operations;
use crate::recording::unrecorded_volumes;
use crate::task::{Phase, Task};
use crate::tasks::Tasks;
use jaco_model::NodeId;
use jaco_model::command::VolumeReport;
use jaco_model::entity::{Scope, Volume};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Notes the changes after which networks or volumes may have become unused.
#[derive(Debug, Default)]
pub(crate) struct GarbageCollector {
    is_requested: bool,
}

impl GarbageCollector {
    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) fn state_changed(&mut self, before: Option<&State>, state: &State, node: &NodeId) {
        self.is_requested |= before.is_none_or(|before| {
            !state.deployments.ptr_eq(&before.deployments)
                || !state.deleted_deployments.ptr_eq(&before.deleted_deployments)
                || !state.retired_deployments.ptr_eq(&before.retired_deployments)
                || !state.volumes.ptr_eq(&before.volumes)
                || state.replicas.len() < before.replicas.len()
                || !state.has_same_neighbours(before, node)
        });
    }

    /// Returns true once after a request.
    pub(crate) fn take_request(&mut self) -> bool {
        std::mem::take(&mut self.is_requested)
    }
}

/// Removes unused networks and volumes.
pub(crate) fn collect(
    tasks: &Tasks,
    state: &State,
    node: &NodeId,
    resources: &mut Resources,
    ops: &mut Operations,
) {
    let needed = needed_networks(tasks, state, node, &resources.planned_networks());
    resources.remove_unused_networks(&needed, ops);
    resources.remove_unused_anonymous(state, node, ops);
    for name in unwanted_volumes(tasks, state, node) {
        resources.remove_volume(&name, ops);
    }
}

/// Engine names of the networks that a local instance uses or a deployment declares. An unused
/// network with a subnet from the pool is needed only while this node holds the block.
fn needed_networks(
    tasks: &Tasks,
    state: &State,
    node: &NodeId,
    planned: &BTreeSet<String>,
) -> BTreeSet<String> {
    let used = present(tasks).flat_map(|task| task.assignment().resource_names());
    let alive = state.deployments.values().filter(|deployment| deployment.deleting.is_none());
    let declared = alive
        .filter_map(|deployment| state.current(&deployment.name))
        .flat_map(|record| record.spec.networks.keys().map(|key| record.spec.scope_of(key)));
    let stays = |scope: &Scope| {
        !planned.contains(&scope.engine_name()) || state.block(scope, node).is_some()
    };
    used.chain(declared.filter(stays).map(|scope| scope.engine_name())).collect()
}

/// Engine names of the volumes that are marked for removal and that no local container uses. Of a
/// volume with copies, that is only the primary.
fn unwanted_volumes(tasks: &Tasks, state: &State, node: &NodeId) -> Vec<String> {
    let removing = removing(state, node);
    if removing.is_empty() {
        return Vec::new();
    }
    let used: BTreeSet<String> =
        present(tasks).flat_map(|task| task.assignment().resource_names()).collect();
    let unused = removing.into_keys().filter(|name| !used.contains(name));
    let locations = unused.filter_map(|name| volume_location(state, &name, node));
    locations.filter(|location| !state.awaits_set_aside(location, node)).collect()
}

/// Volumes whose creation or removal on this node is not in the state yet.
pub(crate) fn unreported_volumes(
    tasks: &Tasks,
    state: &State,
    node: &NodeId,
    resources: &Resources,
) -> BTreeMap<String, VolumeReport> {
    let mut reports = removing(state, node);
    reports.retain(|name, _| {
        volume_location(state, name, node).is_none_or(|location| resources.lacks_volume(&location))
    });
    // A task that is gone may have left a volume before it had a container.
    for task in tasks.iter() {
        let assignment = task.assignment();
        // The container of a finished job stays on a retired copy, which is no volume any more.
        if !assignment.is_listed() || has_stale_copy(assignment, task.container(), state) {
            continue;
        }
        let user = assignment.data_user();
        for volume in unrecorded_volumes(&user, state, node) {
            let Some(location) = volume_location(state, &volume.name, node) else { continue };
            // A container proves that its volumes exist, even those that no observation lists.
            if task.container().exists() || resources.has_volume(&location) {
                reports.insert(volume.name.clone(), volume);
            }
        }
    }
    reports
}

/// Engine names of the volumes whose removal has become due since the state `before`. A recovery may have
/// brought them back since the last observation, even in states that this core has not received.
pub(crate) fn new_removals(before: &State, state: &State, node: &NodeId) -> Vec<String> {
    let earlier = BTreeMap::from_iter(due_removals(before, node).map(|old| (&old.name, old)));
    // A whole recovery may lie between two removals of one volume. The second then has an equal record,
    // but not the same one.
    let is_new = |volume: &&Arc<Volume>| {
        earlier.get(&volume.name).is_none_or(|old| !Arc::ptr_eq(old, volume))
    };
    let new = due_removals(state, node).filter(is_new);
    new.filter_map(|volume| volume_location(state, &volume.name, node)).collect()
}

/// Returns the report of each volume whose removal is due.
fn removing(state: &State, node: &NodeId) -> BTreeMap<String, VolumeReport> {
    let report = |volume: &Volume| VolumeReport {
        name: volume.name.clone(),
        deployment: volume.deployment.clone(),
        key: volume.key.clone(),
        driver: volume.driver.clone(),
        present: false,
    };
    due_removals(state, node).map(|volume| (volume.name.clone(), report(volume))).collect()
}

fn due_removals<'a>(state: &'a State, node: &'a NodeId) -> impl Iterator<Item = &'a Arc<Volume>> {
    // The content store removes written files.
    let here = state.removals_on(node).filter(|volume| !volume.is_written_file());
    // A rename can create the volume until the node has reported the task that has replaced it.
    here.filter(move |volume| state.task_before_start(&volume.deployment, node).is_none())
}

fn present(tasks: &Tasks) -> impl Iterator<Item = &Task> {
    tasks.iter().filter(|task| !matches!(task.phase(), Phase::Gone))
}
