//! The scheduler's question to the state: all that ties the slots of a service to nodes, besides
//! the named volumes, whose records a pass adds to.

use super::DirectoryHolder;
use crate::State;
use jaco_model::entity::{Replica, RevisionRecord, Volume};
use jaco_model::spec::ServiceSpec;
use jaco_model::{NodeId, ReplicaId};
use std::collections::BTreeMap;

/// The data of a service that keeps its slots on their nodes.
#[derive(Debug, Default)]
pub struct DataTies<'a> {
    /// Each writable host directory, with the replicas that write or wrote to it.
    pub directories: Vec<(&'a str, Vec<DirectoryHolder<'a>>)>,
    /// The written copies of the service's files, on all nodes.
    pub written_files: Vec<&'a Volume>,
    pub has_anonymous_volumes: bool,
    pub homes: BTreeMap<&'a ReplicaId, Home<'a>>,
}

/// The member on which a slot has left its data.
#[derive(Clone, Copy, Debug)]
pub enum Home<'a> {
    /// A restore has put the data there, wherever the slot's instances are. `None` if that node was
    /// removed and has no heir.
    Restored(Option<&'a NodeId>),
    /// The node of its last instance, or the heir of that node.
    Last(&'a NodeId),
}

impl State {
    /// Returns the ties of a service. Each of its `slots` comes with the node of its last instance
    /// that was lost or has ended.
    pub fn data_ties<'a>(
        &'a self,
        record: &'a RevisionRecord,
        service: &'a ServiceSpec,
        slots: impl Iterator<Item = (&'a Replica, Option<&'a NodeId>)>,
    ) -> DataTies<'a> {
        let with_holders = |path| (path, self.directory_holders(&record.spec, path));
        let mut ties = DataTies {
            directories: service.local_directories().map(with_holders).collect(),
            written_files: self.written_files_of(&record.spec.name, service),
            has_anonymous_volumes: record.with_anonymous_volumes.contains(&service.name),
            homes: BTreeMap::new(),
        };
        for (replica, last) in slots {
            let member = |node| self.member_or_heir(node, service, replica);
            if let Some(node) = &replica.restored_on {
                ties.has_anonymous_volumes |=
                    !self.restored_anonymous(&replica.id, node).is_empty();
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
        &'a self,
        node: &'a NodeId,
        service: &ServiceSpec,
        replica: &Replica,
    ) -> Option<&'a NodeId> {
        if self.nodes.contains_key(node) {
            return Some(node);
        }
        let Replica { deployment, slot, past, .. } = replica;
        for directory in self.directories_on(node, deployment, service, slot, past.last()) {
            if let Some(adopter) = self.node_of_directory(&directory) {
                return Some(adopter);
            }
        }
        Some(&self.returned_node(node)?.id)
    }
}
