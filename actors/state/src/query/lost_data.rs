//! Queries for data that was on removed nodes, and for volumes that JACO did not create.

use crate::{State, host_of};
use jaco_model::entity::{Node, Replica, Volume};
use jaco_model::spec::Mount;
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
        let paths = self.replicas.values().flat_map(|replica| {
            self.data_paths(replica).map(|(path, node)| (path, node, &replica.deployment))
        });
        let lost = volumes.chain(paths).filter(|(_, node, _)| !self.nodes.contains_key(*node));
        lost.map(|(name, node, deployment)| LostData {
            name: name.clone(),
            node: node.clone(),
            deployment: deployment.clone(),
        })
        .collect()
    }

    /// Returns the entries of [`Replica::data_paths`] that the current revision still writes to.
    pub fn data_paths<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> impl Iterator<Item = (&'a String, &'a NodeId)> {
        let paths = replica.data_paths.iter();
        paths.filter(move |(path, node)| self.written_paths(replica, node).contains(*path))
    }

    /// Returns the host directories that tie a replica to a current or removed node.
    pub(crate) fn written_paths(&self, replica: &Replica, node: &NodeId) -> BTreeSet<String> {
        let Replica { deployment, slot, .. } = replica;
        let spec = self.current(deployment).and_then(|it| it.spec.services.get(&replica.service));
        let Some(service) = spec.filter(|it| it.data_folder().is_some()) else {
            return BTreeSet::new();
        };
        let node = Node::new(node.clone(), NodeName::new(host_of(self, node)), 0);
        let task =
            Task { deployment, service, slot, node: Some(&node), instance: replica.past.last() };
        let folders = service.container.mounts.iter().filter_map(Mount::host_folder);
        folders.map(|folder| task.storage_text(folder)).collect()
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
                && declared.any(|it| it.name == volume.name && !it.adopted_from.is_empty())
    }
}
