//! Locates host directories by the records of the nodes.

use crate::{State, host_of};
use jaco_model::data::holds_data;
use jaco_model::entity::{Instance, Node, Slot, WrittenDirectory};
use jaco_model::name::normalise_path;
use jaco_model::spec::ServiceSpec;
use jaco_model::template::Task;
use jaco_model::{DeploymentName, NodeId, NodeName};

impl State {
    /// Returns the host directories that would tie a replica to a current or removed node.
    pub fn directories_on(
        &self,
        node: &NodeId,
        deployment: &DeploymentName,
        service: &ServiceSpec,
        slot: &Slot,
        instance: Option<&Instance>,
    ) -> Vec<WrittenDirectory> {
        let node = Node::new(node.clone(), NodeName::new(host_of(self, node)), 0);
        let task = Task { deployment, service, slot, node: Some(&node), instance };
        let expand = |declared| normalise_path(&task.storage_text(declared));
        let record =
            |path| WrittenDirectory { path, slot: slot.clone(), deployment: deployment.clone() };
        service
            .local_directories()
            .map(expand)
            .filter(|path| holds_data(path))
            .map(record)
            .collect()
    }

    /// Returns the member on which a host directory was last written.
    pub fn node_of_directory(&self, directory: &WrittenDirectory) -> Option<&NodeId> {
        let mut records = self.directories_of_members();
        records.find(|(_, written)| written.is_same(directory)).map(|(node, _)| node)
    }
}
