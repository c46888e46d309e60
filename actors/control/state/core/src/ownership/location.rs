//! The nodes that have a service's data, as far as the state records it.
//!
//! Data is written only where the state already records it. Otherwise a node that is lost before
//! its report would leave no trace of the data, and the replica would start empty elsewhere.

use super::mounts::{DataUser, is_nested};
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use jaco_model::NodeId;
use jaco_model::command::VolumeReport;
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

impl DataUser<'_> {
    /// Returns true if the state records all the data that `instance` is about to write.
    pub fn is_recorded(&self, state: &State, instance: &Instance, has_anonymous: bool) -> bool {
        // The first report of a container records its anonymous volumes and host directories.
        let needs_report = has_anonymous || self.service.data_folder().is_some();
        (!needs_report || instance.status.container_id.is_some())
            && self.unrecorded_volumes(state, &instance.node).next().is_none()
            || is_injected(InjectedBug::DataAlwaysRecorded)
    }

    /// Returns a report for each of its named volumes that the state does not record on `node`.
    /// External volumes are never recorded.
    pub fn unrecorded_volumes(
        &self,
        state: &State,
        node: &NodeId,
    ) -> impl Iterator<Item = VolumeReport> {
        self.service.mounted_volumes().filter_map(move |key| {
            let volume = self.spec.volumes.get(key).filter(|it| !it.external)?;
            let name = volume.name_for(self.slot);
            (!state.volumes.contains_key(&(name.clone(), node.clone()))).then(|| VolumeReport {
                name,
                deployment: self.spec.name.clone(),
                key: key.to_owned(),
                driver: volume.driver.clone(),
                present: true,
            })
        })
    }
}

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
///
/// The records cannot replace the replicas: they exist only from feature level 6, name one node for
/// each slot, and omit a replica that is placed but has no container yet.
pub fn folder_holders<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    folder: &str,
) -> Vec<FolderHolder<'a>> {
    let holder = |instance: &'a Instance| {
        let (their_spec, service) =
            state.specs_of(instance).or_else(|| state.current_specs_of(instance))?;
        let user = DataUser { spec: their_spec, service, slot: &instance.slot };
        let is_held = |it: &&str| is_nested(it, folder) || is_nested(&user.path(it), folder);
        let source = user.path(service.local_folders().find(is_held)?);
        let is_sibling = instance.deployment == spec.name;
        let current = if is_sibling { Some(spec) } else { user.current(state) };
        let leaves = current.is_none_or(|it| !user.writes_in(it, &source));
        let holder = FolderHolder { node: state.data_node(instance), slot: &instance.slot, leaves };
        Some((is_sibling || leaves).then_some(holder))
    };
    let all = state.instances.values().map(AsRef::as_ref).chain(state.last_of_empty_slots());
    let all = all.filter(|it| state.nodes.contains_key(state.data_node(it)));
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
    for folder in service.local_folders() {
        let holders = folder_holders(state, spec, folder).into_iter().map(|it| it.node);
        // A service that the manifest places elsewhere binds the same path there, as in Swarm.
        let is_admitted =
            |id: &&NodeId| state.nodes.get(*id).is_some_and(|it| service.placement.admits(it));
        locations.insert(folder.to_owned(), holders.filter(is_admitted).cloned().collect());
    }
    locations.retain(|_, nodes| !nodes.is_empty());
    locations
}
