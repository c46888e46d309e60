//! Queries for data that was on removed nodes, and for volumes that JACO did not create.

use crate::ownership::holds_data;
use crate::{State, host_of};
use jaco_model::entity::{Instance, Node, Slot, Volume, WrittenFolder};
use jaco_model::spec::ServiceSpec;
use jaco_model::template::Task;
use jaco_model::{DeploymentName, NodeId, NodeName, Revision, name};
use std::collections::BTreeSet;

/// A volume or a written host path that was on a removed node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostData {
    /// Name of the volume in the engine, or an absolute path.
    pub name: String,
    /// The removed node.
    pub node: NodeId,
    pub deployment: DeploymentName,
}

impl LostData {
    /// Returns true for a host path. No volume name contains a slash.
    pub fn is_path(&self) -> bool {
        self.name.starts_with('/')
    }
}

impl State {
    /// Returns the data of removed nodes that is neither adopted nor given up.
    pub fn lost_data(&self) -> BTreeSet<LostData> {
        let volumes = self.volumes.values().map(|it| (&it.name, &it.node, &it.deployment));
        let paths = self.tombstones.values().flat_map(|tombstone| {
            tombstone.folders.iter().map(|it| (&it.path, &tombstone.node, &it.deployment))
        });
        let lost = volumes.chain(paths).filter(|(_, node, _)| !self.nodes.contains_key(*node));
        lost.map(|(name, node, deployment)| LostData {
            name: name.clone(),
            node: node.clone(),
            deployment: deployment.clone(),
        })
        .collect()
    }

    /// Returns the host directories that would tie a replica to a current or removed node.
    pub fn folders_on(
        &self,
        node: &NodeId,
        deployment: &DeploymentName,
        service: &ServiceSpec,
        slot: &Slot,
        instance: Option<&Instance>,
    ) -> Vec<WrittenFolder> {
        let node = Node::new(node.clone(), NodeName::new(host_of(self, node)), 0);
        let task = Task { deployment, service, slot, node: Some(&node), instance };
        let paths = service.local_folders().map(|it| name::normalise_path(&task.storage_text(it)));
        let record =
            |path| WrittenFolder { path, slot: slot.clone(), deployment: deployment.clone() };
        paths.filter(|path| holds_data(path)).map(record).collect()
    }

    /// Returns the last instance of each slot that is empty now.
    pub(crate) fn last_of_empty_slots(&self) -> impl Iterator<Item = &Instance> {
        let empty = self.replicas.values().filter(|it| self.instances_of(&it.id).next().is_none());
        empty.filter_map(|it| it.past.last())
    }

    /// Returns the member on which a host directory was last written.
    pub fn node_of_folder(&self, folder: &WrittenFolder) -> Option<&NodeId> {
        let mut nodes = self.nodes.values();
        nodes.find(|node| node.folders.iter().any(|it| it.is_same(folder))).map(|node| &node.id)
    }

    /// Returns the member that has the hostname of a removed node.
    pub fn returned_node(&self, removed: &NodeId) -> Option<&Node> {
        let tombstone = self.tombstones.values().find(|it| it.node == *removed && !it.rejoined)?;
        self.nodes.values().map(AsRef::as_ref).find(|node: &&Node| node.name == tombstone.name)
    }

    /// Returns true if a volume was created outside JACO. Before feature level 6, only the
    /// revisions record that.
    pub fn is_adopted(&self, volume: &Volume) -> bool {
        let Volume { deployment, key, .. } = volume;
        let all = (deployment.clone(), Revision(0))..=(deployment.clone(), Revision(u64::MAX));
        let mut declared = self.revisions.range(all).filter_map(|(_, it)| it.spec.volumes.get(key));
        volume.adopted
            || volume.name != name::volume_name(deployment, key)
                && declared.any(|it| it.adopted().any(|(name, _)| name == volume.name))
    }
}
