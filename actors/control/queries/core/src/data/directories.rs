//! Locates host directories by the replicas that write to them.

use super::writers::writes_in;
use jaco_model::NodeId;
use jaco_model::data::shares_data;
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::DeploymentSpec;
use jaco_state::State;
use jaco_state::ownership::DataUser;

/// A replica that writes to a host directory, or was the last to do so.
#[derive(Clone, Copy, Debug)]
pub struct DirectoryHolder<'a> {
    pub node: &'a NodeId,
    pub slot: &'a Slot,
    /// Its service will no longer write there.
    pub leaves: bool,
}

/// Returns the holders of a directory that a service of `spec` writes to: the replicas of its
/// own deployment, and those of others that leave the directory. If no replica writes there,
/// they are the nodes' records of earlier writers.
///
/// The records cannot replace the replicas: they lack the writers from before feature level 6, name
/// one node for each slot, and omit a replica that is placed but has no container yet.
pub fn directory_holders<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    path: &str,
) -> Vec<DirectoryHolder<'a>> {
    let mut holders = Vec::new();
    let mut has_writer = false;
    let present = state.instances.values().map(AsRef::as_ref);
    for instance in present.chain(state.last_of_empty_slots()) {
        let Some(holder) = as_holder(state, instance, spec, path) else { continue };
        has_writer = true;
        if instance.deployment == spec.name || holder.leaves {
            holders.push(holder);
        }
    }
    if has_writer {
        return holders;
    }
    for (node, written) in state.directories_of_members() {
        if shares_data(&written.path, path) {
            holders.push(DirectoryHolder { node, slot: &written.slot, leaves: true });
        }
    }
    holders
}

/// Returns `None` unless the instance writes to `path` on a member. `spec` counts as the current
/// revision of its deployment.
fn as_holder<'a>(
    state: &'a State,
    instance: &'a Instance,
    spec: &DeploymentSpec,
    path: &str,
) -> Option<DirectoryHolder<'a>> {
    let node = state.data_node(instance);
    if !state.nodes.contains_key(node) {
        return None;
    }
    let (their_spec, service) =
        state.specs_of(instance).or_else(|| state.current_specs_of(instance))?;
    let user = DataUser { spec: their_spec, service, slot: &instance.slot };
    let is_shared = |own: &&str| shares_data(own, path) || shares_data(&user.path(own), path);
    let written = user.path(service.local_directories().find(is_shared)?);
    let current = if instance.deployment == spec.name { Some(spec) } else { user.current(state) };
    let leaves = current.is_none_or(|current| !writes_in(&user, current, &written));
    Some(DirectoryHolder { node, slot: &instance.slot, leaves })
}
