//! The nodes that have a service's data, as far as the state records it.

use super::mounts::{DataUser, is_nested};
use crate::State;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{DeploymentSpec, Mount, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

/// A replica that writes to a host directory, or was the last to do so.
#[derive(Clone, Copy, Debug)]
pub struct FolderHolder<'a> {
    pub node: &'a NodeId,
    pub slot: &'a Slot,
    /// Its service will no longer write there.
    pub leaves: bool,
}

/// Returns the holders of a directory that a service of `spec` writes to: the replicas of its own
/// deployment, and those of others that leave the directory. If no replica holds it, they are the
/// nodes' records of earlier writers.
pub fn folder_holders<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    folder: &str,
) -> Vec<FolderHolder<'a>> {
    let holder = |instance: &'a Instance| {
        let (their_spec, service) =
            state.specs_of(instance).or_else(|| state.current_specs_of(instance))?;
        service.data_folder()?;
        let mut folders = service.container.mounts.iter().filter_map(Mount::host_folder);
        let user = DataUser { spec: their_spec, service, slot: &instance.slot };
        let is_held = |it: &&str| is_nested(it, folder) || is_nested(&user.path(it), folder);
        let source = user.path(folders.find(is_held)?);
        let is_sibling = instance.deployment == spec.name;
        let current = if is_sibling { Some(spec) } else { user.current(state) };
        let leaves = current.is_none_or(|it| !user.writes_in(it, &source));
        let holder = FolderHolder { node: &instance.node, slot: &instance.slot, leaves };
        Some((is_sibling || leaves).then_some(holder))
    };
    let last = state.replicas.values().filter_map(|replica| {
        replica.past.last().filter(|_| state.instances_of(&replica.id).next().is_none())
    });
    let all = state.instances.values().map(AsRef::as_ref).chain(last);
    let all = all.filter(|it| state.nodes.contains_key(&it.node));
    let holders: Vec<_> = all.filter_map(holder).collect();
    if !holders.is_empty() {
        return holders.into_iter().flatten().collect();
    }
    let records =
        state.nodes.values().flat_map(|node| node.folders.iter().map(move |it| (node, it)));
    let records = records.filter(|(_, it)| is_nested(&it.path, folder));
    records
        .map(|(node, it)| FolderHolder { node: &node.id, slot: &it.slot, leaves: true })
        .collect()
}

/// Returns the nodes that have each local volume and host directory of a single replica. Data whose
/// location is unknown is left out.
pub fn data_locations(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> BTreeMap<String, BTreeSet<NodeId>> {
    let mut locations = BTreeMap::<String, BTreeSet<NodeId>>::new();
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    for volume in volumes.filter(|it| it.is_node_local() && it.recreate_after.is_none()) {
        let name = volume.name_for(&Slot::Index(0));
        let recorded = state.volumes_named(&name).filter(|it| !it.removing).map(|it| &it.node);
        let nodes = recorded.chain(&volume.adopted_from).cloned().collect();
        locations.insert(name, nodes);
    }
    let folders = service.container.mounts.iter().filter_map(Mount::host_folder);
    for folder in folders.filter(|_| service.data_folder().is_some()) {
        let holders = folder_holders(state, spec, folder).into_iter().map(|it| it.node);
        // A service that the manifest places elsewhere binds the same path there, as in Swarm.
        let is_admitted =
            |id: &&NodeId| state.nodes.get(*id).is_some_and(|it| service.placement.admits(it));
        locations.insert(folder.to_owned(), holders.filter(is_admitted).cloned().collect());
    }
    locations.retain(|_, nodes| !nodes.is_empty());
    locations
}
