//! Reads the fields of the state that tie data or a slot to a node.

use super::Record;
use crate::{State, shown_instance};
use jaco_model::data::DataSource;
use jaco_model::entity::{Instance, Slot, WrittenDirectory};
use jaco_model::name::replica_in;
use jaco_model::{DeploymentName, NodeId, ServiceName};

impl State {
    /// Returns the current and removed nodes that have a piece of data.
    pub fn records_of(&self, source: &DataSource) -> Vec<Record<'_>> {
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
    pub fn home_of(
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
    pub fn last_of_empty_slots(&self) -> impl Iterator<Item = &Instance> {
        let replicas = self.replicas.values();
        let empty = replicas.filter(|replica| self.instances_of(&replica.id).next().is_none());
        empty.filter_map(|replica| replica.past.last())
    }
}
