//! Reads the fields of the state that tie data or a slot to a node.

use super::Record;
use crate::{State, shown_instance};
use jaco_model::data::DataSource;
use jaco_model::entity::{Instance, Slot, WrittenDirectory};
use jaco_model::name::replica_in;
use jaco_model::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, NodeId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Returns the current and removed nodes that have a piece of data.
    pub(crate) fn records_of(&self, source: &DataSource) -> Vec<Record<'_>> {
        match source {
            DataSource::Volume { name, .. } | DataSource::File(name) => {
                let from = self.volumes.range((name.clone(), NodeId::new(""))..);
                let named = from.map(|(_, volume)| volume).take_while(|next| next.name == *name);
                let kept = named.filter(|volume| !volume.removing);
                kept.map(|volume| Record { node: &volume.node, owner: volume.slot.as_ref() })
                    .collect()
            }
            DataSource::Directory(path) => {
                let own = self.written_directories().filter(|(_, written)| written.path == *path);
                own.map(|(node, written)| Record { node, owner: Some(&written.slot) }).collect()
            }
            DataSource::Anonymous(_) => Vec::new(),
        }
    }

    /// Returns the host directories that were last written on each member, then those of the removed
    /// nodes.
    pub fn written_directories(&self) -> impl Iterator<Item = (&NodeId, &WrittenDirectory)> {
        self.directories_of_members().chain(self.directories_of_removed_nodes())
    }

    pub fn directories_of_members(&self) -> impl Iterator<Item = (&NodeId, &WrittenDirectory)> {
        let nodes = self.nodes.values();
        nodes.flat_map(|node| node.directories.iter().map(|written| (&node.id, written)))
    }

    pub(super) fn directories_of_removed_nodes(
        &self,
    ) -> impl Iterator<Item = (&NodeId, &WrittenDirectory)> {
        self.tombstones.values().flat_map(|tombstone| {
            tombstone.directories.iter().map(|written| (&tombstone.node, written))
        })
    }

    /// Returns the node of an instance's data: its own, unless a restore has moved the data since.
    pub fn data_node<'a>(&'a self, instance: &'a Instance) -> &'a NodeId {
        let replica = self.replicas.get(&instance.id.replica);
        replica.and_then(|replica| replica.restored_on.as_ref()).unwrap_or(&instance.node)
    }

    /// Returns the node on which a slot has or last had its data.
    pub(crate) fn home_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        slot: &Slot,
    ) -> Option<&NodeId> {
        let replica = self.replicas.get(&replica_in(deployment, service, slot))?;
        if let Some(restored) = &replica.restored_on {
            return Some(restored);
        }
        let last = shown_instance(self, replica).map(AsRef::as_ref).or(replica.past.last())?;
        Some(&last.node)
    }

    /// Returns the last instance of each slot that is empty now.
    pub(crate) fn last_of_empty_slots(&self) -> impl Iterator<Item = &Instance> {
        let replicas = self.replicas.values();
        let empty = replicas.filter(|replica| self.instances_of(&replica.id).next().is_none());
        empty.filter_map(|replica| replica.past.last())
    }

    /// Returns the nodes that have each local volume and host directory of a single replica, also
    /// in a spec that is about to be applied. Data without a known node is left out.
    pub fn nodes_with_data(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
    ) -> BTreeMap<String, BTreeSet<NodeId>> {
        let mut found = BTreeMap::new();
        for volume in service.mounted_volumes().filter_map(|key| spec.volumes.get(key)) {
            if volume.is_node_local() && volume.recreate_after.is_none() {
                let name = volume.name_for(&Slot::Index(0));
                found.insert(name.clone(), self.nodes_with_volume(name, volume));
            }
        }
        // A service that the manifest places elsewhere binds the same path there, as in Swarm.
        let is_admitted =
            |id: &&NodeId| self.nodes.get(*id).is_some_and(|node| service.placement.admits(node));
        for path in service.local_directories() {
            let nodes = self.directory_holders(spec, path).into_iter().map(|holder| holder.node);
            found.insert(path.to_owned(), nodes.filter(is_admitted).cloned().collect());
        }
        found.retain(|_, nodes| !nodes.is_empty());
        found
    }

    fn nodes_with_volume(&self, name: String, volume: &VolumeSpec) -> BTreeSet<NodeId> {
        let records = self.records_of(&DataSource::Volume { name, is_external: volume.external });
        records.iter().map(|record| record.node).chain(&volume.adopted_from).cloned().collect()
    }
}
