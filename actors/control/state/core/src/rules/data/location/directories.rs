//! Locates host directories by the replicas that write to them, and by the records of the nodes.

use crate::rules::data::ownership::DataUser;
use crate::{State, host_of};
use jaco_model::data::{holds_data, shares_data};
use jaco_model::entity::{Instance, Node, Slot, WrittenDirectory};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, NodeId, NodeName};

/// A replica that writes to a host directory, or was the last to do so.
#[derive(Clone, Copy, Debug)]
pub struct DirectoryHolder<'a> {
    pub node: &'a NodeId,
    pub slot: &'a Slot,
    /// Its service will no longer write there.
    pub leaves: bool,
}

impl State {
    /// Returns the holders of a directory that a service of `spec` writes to: the replicas of its
    /// own deployment, and those of others that leave the directory. If no replica writes there,
    /// they are the nodes' records of earlier writers.
    ///
    /// The records cannot replace the replicas: they exist only from feature level 6, name one node
    /// for each slot, and omit a replica that is placed but has no container yet.
    pub fn directory_holders(&self, spec: &DeploymentSpec, path: &str) -> Vec<DirectoryHolder<'_>> {
        let mut holders = Vec::new();
        let mut has_writer = false;
        let present = self.instances.values().map(AsRef::as_ref);
        for instance in present.chain(self.last_of_empty_slots()) {
            let Some(holder) = self.as_holder(instance, spec, path) else { continue };
            has_writer = true;
            if instance.deployment == spec.name || holder.leaves {
                holders.push(holder);
            }
        }
        if has_writer {
            return holders;
        }
        for (node, written) in self.directories_of_members() {
            if shares_data(&written.path, path) {
                holders.push(DirectoryHolder { node, slot: &written.slot, leaves: true });
            }
        }
        holders
    }

    /// Returns `None` unless the instance writes to `path` on a member. `spec` counts as the current
    /// revision of its deployment.
    fn as_holder<'a>(
        &'a self,
        instance: &'a Instance,
        spec: &DeploymentSpec,
        path: &str,
    ) -> Option<DirectoryHolder<'a>> {
        let node = self.data_node(instance);
        if !self.nodes.contains_key(node) {
            return None;
        }
        let (their_spec, service) =
            self.specs_of(instance).or_else(|| self.current_specs_of(instance))?;
        let user = DataUser { spec: their_spec, service, slot: &instance.slot };
        let is_shared = |own: &&str| shares_data(own, path) || shares_data(&user.path(own), path);
        let written = user.path(service.local_directories().find(is_shared)?);
        let current =
            if instance.deployment == spec.name { Some(spec) } else { user.current(self) };
        let leaves = current.is_none_or(|current| !user.writes_in(current, &written));
        Some(DirectoryHolder { node, slot: &instance.slot, leaves })
    }

    /// Returns the host directories that would tie a replica to a current or removed node.
    pub(crate) fn directories_on(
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
    pub(crate) fn node_of_directory(&self, directory: &WrittenDirectory) -> Option<&NodeId> {
        let mut records = self.directories_of_members();
        records.find(|(_, written)| written.is_same(directory)).map(|(node, _)| node)
    }
}
