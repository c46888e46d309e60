//! All that ties the slots of a service to nodes, besides the named volumes, whose records a pass
//! adds to: homes, host directories, written files and lost data.

use jaco_model::data::shares_data;
use jaco_model::entity::{
    Instance, Replica, RevisionRecord, Slot, Tombstone, Volume, WrittenDirectory,
};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, NodeId, ReplicaId};
use jaco_queries::{DirectoryHolder, directory_holders};
use jaco_state::State;
use std::collections::BTreeMap;

/// Returns a directory of an empty slot that was last written on a removed node, by whichever
/// service. A slot whose `last` instance ran on a member has its data there.
pub(crate) fn lost_directory_of<'a>(
    state: &'a State,
    deployment: &DeploymentName,
    service: &ServiceSpec,
    slot: &Slot,
    last: Option<&Instance>,
) -> Option<(&'a Tombstone, &'a str)> {
    if last.is_some_and(|last| state.nodes.contains_key(state.data_node(last))) {
        return None;
    }
    find_lost_directory(state, |node, lost| {
        if lost.slot != *slot {
            return false;
        }
        let own = state.directories_on(node, deployment, service, slot, last);
        own.iter().any(|own| shares_data(&own.path, &lost.path))
    })
}

/// Returns a directory of any slot of a removed node that one of `paths` shares.
pub(crate) fn lost_directory_among<'a>(
    state: &'a State,
    paths: &[&str],
) -> Option<(&'a Tombstone, &'a str)> {
    find_lost_directory(state, |_, lost| paths.iter().any(|own| shares_data(own, &lost.path)))
}

fn find_lost_directory(
    state: &State,
    is_meant: impl Fn(&NodeId, &WrittenDirectory) -> bool,
) -> Option<(&Tombstone, &str)> {
    state.tombstones.values().find_map(|tombstone| {
        let lost = tombstone.directories.iter().find(|lost| is_meant(&tombstone.node, lost))?;
        Some((&**tombstone, lost.path.as_str()))
    })
}

/// The data of a service that keeps its slots on their nodes.
#[derive(Debug, Default)]
pub(crate) struct DataTies<'a> {
    /// Each writable host directory, with the replicas that write or wrote to it.
    pub(crate) directories: Vec<(&'a str, Vec<DirectoryHolder<'a>>)>,
    /// The written copies of the service's files, on all nodes.
    pub(crate) written_files: Vec<&'a Volume>,
    pub(crate) has_anonymous_volumes: bool,
    pub(crate) homes: BTreeMap<&'a ReplicaId, Home<'a>>,
    /// The slots that have a database in anonymous volumes, each with their name and node.
    pub(crate) databases: BTreeMap<Slot, (String, &'a NodeId)>,
}

/// The member on which a slot has left its data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Home<'a> {
    /// A restore has put the data there, wherever the slot's instances are. `None` if that node was
    /// removed and has no heir.
    Restored(Option<&'a NodeId>),
    /// The node of its last instance, or the heir of that node.
    Last(&'a NodeId),
}

/// Returns the ties of a service. Each of its `slots` comes with the node of its last instance
/// that was lost or has ended.
pub(crate) fn data_ties<'a>(
    state: &'a State,
    record: &'a RevisionRecord,
    service: &'a ServiceSpec,
    slots: impl Iterator<Item = (&'a Replica, Option<&'a NodeId>)>,
) -> DataTies<'a> {
    let with_holders = |path| (path, directory_holders(state, &record.spec, path));
    let mut ties = DataTies {
        directories: service.local_directories().map(with_holders).collect(),
        written_files: state.written_files_of(&record.spec.name, service),
        has_anonymous_volumes: record.with_anonymous_volumes.contains(&service.name),
        homes: BTreeMap::new(),
        databases: BTreeMap::new(),
    };
    for (replica, last) in slots {
        let member = |node| member_or_heir(state, node, service, replica);
        if let Some(node) = &replica.restored_on {
            ties.has_anonymous_volumes |= !state.restored_anonymous(&replica.id, node).is_empty();
            ties.homes.insert(&replica.id, Home::Restored(member(node)));
        } else if let Some(node) = last.and_then(member) {
            ties.homes.insert(&replica.id, Home::Last(node));
        }
    }
    ties
}

/// Returns `node` if it is a member. Otherwise returns the member that has adopted one of the
/// slot's directories, or else that host under its new id.
fn member_or_heir<'a>(
    state: &'a State,
    node: &'a NodeId,
    service: &ServiceSpec,
    replica: &Replica,
) -> Option<&'a NodeId> {
    if state.nodes.contains_key(node) {
        return Some(node);
    }
    let Replica { deployment, slot, past, .. } = replica;
    for directory in state.directories_on(node, deployment, service, slot, past.last()) {
        if let Some(adopter) = state.node_of_directory(&directory) {
            return Some(adopter);
        }
    }
    Some(&state.returned_node(node)?.id)
}

/// Returns a written file that an instance mounts.
pub(crate) fn written_file_of<'a>(state: &'a State, instance: &Instance) -> Option<&'a Volume> {
    let copies = state.written_files_of(&instance.deployment, state.spec_of(instance)?);
    copies.into_iter().find(|copy| copy.node == instance.node)
}
