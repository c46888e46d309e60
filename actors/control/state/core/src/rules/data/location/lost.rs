//! Data that was on removed nodes, and volumes that JACO did not create.

use crate::State;
use jaco_model::data::DataSource;
use jaco_model::entity::{Node, Volume};
use jaco_model::{DeploymentName, NodeId, name};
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
    /// Returns true for a host path.
    pub fn is_path(&self) -> bool {
        DataSource::parse(&self.name).is_directory()
    }
}

impl State {
    /// Returns the data of removed nodes that is neither adopted nor given up.
    pub fn lost_data(&self) -> BTreeSet<LostData> {
        let volumes =
            self.volumes.values().map(|volume| (&volume.name, &volume.node, &volume.deployment));
        let directories = self.directories_of_removed_nodes();
        let paths = directories.map(|(node, written)| (&written.path, node, &written.deployment));
        let lost = volumes.chain(paths).filter(|(_, node, _)| !self.nodes.contains_key(*node));
        lost.map(|(name, node, deployment)| LostData {
            name: name.clone(),
            node: node.clone(),
            deployment: deployment.clone(),
        })
        .collect()
    }

    /// Returns the member that has the hostname of a removed node.
    pub fn returned_node(&self, removed: &NodeId) -> Option<&Node> {
        let mut tombstones = self.tombstones.values();
        let tombstone =
            tombstones.find(|tombstone| tombstone.node == *removed && !tombstone.rejoined)?;
        self.nodes.values().map(AsRef::as_ref).find(|node: &&Node| node.name == tombstone.name)
    }

    /// Returns true if a volume was created outside JACO. Before feature level 6, only the
    /// revisions record that.
    pub fn is_adopted(&self, volume: &Volume) -> bool {
        let Volume { deployment, key, .. } = volume;
        if volume.adopted {
            return true;
        }
        if volume.name == name::volume_name(deployment, key) {
            return false;
        }
        let records = self.revisions_of(deployment);
        let mut declared = records.filter_map(|record| record.spec.volumes.get(key));
        declared.any(|declared| declared.adopted().any(|(name, _)| name == volume.name))
    }
}
