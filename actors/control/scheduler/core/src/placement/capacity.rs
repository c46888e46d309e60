//! Free capacity of each node during a pass.
//!
//! Each pass builds it from [`Allocations`](crate::placement::allocations::Allocations) and then adds its
//! own placements, so that no decision has to recount instances.

use crate::cluster::node_status::SilentNodes;
use crate::data::move_room;
use crate::pass::snapshot::Snapshot;
use crate::placement::address_filter::{AddressAllocator, AddressDemand};
use crate::placement::allocations::{Allocations, Claims, NodeAllocation};
use crate::placement::filter::{self, Reason};
use crate::placement::requirements::Resources;
use jaco_model::entity::{Node, Scope, Slot, Volume};
use jaco_model::spec::ServiceSpec;
use jaco_model::{NodeId, NodeName, ReplicaId, WallMs};
use jaco_state::State;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Index of a node in [`ClusterCapacity`].
pub(crate) type NodeIndex = usize;

/// All nodes with their allocated resources.
#[derive(Debug)]
pub(crate) struct ClusterCapacity<'a> {
    /// Sorted by node id.
    nodes: Vec<NodeCapacity<'a>>,
    /// Nodes ordered by instance count.
    by_count: BTreeSet<(u32, NodeIndex)>,
    copies: BTreeMap<String, VolumeCopies<'a>>,
    /// Address blocks, including the ones allocated by this pass.
    pub(crate) addresses: AddressAllocator<'a>,
    /// Measured free memory by node; empty until a lost replica needs it.
    free_memory: Vec<Option<u64>>,
    /// The room that is kept for the replicas of moves. It is part of the nodes' allocations.
    reserved: BTreeMap<ReplicaId, Vec<(NodeIndex, Claims)>>,
}

/// The local volumes that share one name. Each node can have its own.
#[derive(Debug, Default)]
pub(crate) struct VolumeCopies<'a> {
    /// Nodes that have the volume, or will create it for an instance placed there. The value is the
    /// slot that owns the data, if known.
    pub(crate) on: BTreeMap<NodeIndex, Option<&'a Slot>>,
    /// Volumes on removed nodes.
    pub(crate) lost: Vec<&'a Volume>,
}

/// A node with its allocated resources.
#[derive(Debug)]
pub(crate) struct NodeCapacity<'a> {
    pub(crate) node: &'a Node,
    pub(crate) allocated: Cow<'a, NodeAllocation>,
    /// The node went down repeatedly, so placement avoids it.
    pub(crate) is_flapping: bool,
    /// Its daemon does not answer now, so placement avoids it.
    pub(crate) is_silent: bool,
    /// Result of filters 1 and 2, which is the same for all services.
    pub(crate) rejection: Option<Reason>,
    /// Result of filter 11.
    pub(crate) engine: Option<Reason>,
}

impl NodeCapacity<'_> {
    /// Returns true if the node takes new replicas, and has these resources free.
    pub(crate) fn has_room_for(&self, wanted: &Resources) -> bool {
        self.rejection.is_none()
            && self.engine.is_none()
            && filter::check_resources(self, wanted, &Resources::default()).is_none()
    }
}

impl<'a> ClusterCapacity<'a> {
    pub(crate) fn build(snapshot: Snapshot<'a>) -> ClusterCapacity<'a> {
        let Snapshot { state, allocations, silent, .. } = snapshot;
        ClusterCapacity::of(state, allocations, silent, snapshot.timestamp())
    }

    /// Returns the capacity at the cluster time `at`.
    pub(crate) fn of(
        state: &'a State,
        allocations: &'a Allocations,
        silent: &SilentNodes,
        at: WallMs,
    ) -> ClusterCapacity<'a> {
        let entry = |node: &'a Arc<Node>| {
            let allocated = allocations.on(&node.id).map_or_else(Cow::default, Cow::Borrowed);
            NodeCapacity {
                node,
                allocated,
                is_flapping: node.steadiness.damped_until(at).is_some(),
                is_silent: silent.contains(&node.id),
                rejection: filter::check_available(state, node),
                engine: filter::check_fitness(state, node),
            }
        };
        let nodes: Vec<NodeCapacity<'a>> = state.nodes.values().map(entry).collect();
        let mut cluster = ClusterCapacity {
            by_count: nodes.iter().map(|entry| entry.allocated.n_instances).zip(0..).collect(),
            nodes,
            copies: BTreeMap::new(),
            addresses: AddressAllocator::from_state(state, at),
            free_memory: Vec::new(),
            reserved: BTreeMap::new(),
        };
        for volume in state.volumes.values().filter(|volume| !volume.removing) {
            // A host that has returned below feature level 6 has a second record of its volume.
            let returned = || {
                let node = state.returned_node(&volume.node)?;
                state.volumes.get(&(volume.name.clone(), node.id.clone()))?;
                cluster.index_of(&node.id)
            };
            let index = cluster.index_of(&volume.node).or_else(returned);
            let copies = cluster.copies.entry(volume.name.clone()).or_default();
            match index {
                Some(index) => {
                    let owner = copies.on.entry(index).or_default();
                    *owner = owner.or(volume.slot.as_ref());
                }
                None => copies.lost.push(volume),
            }
        }
        // Add the volumes that placed instances will create but have not reported yet.
        for (name, node) in allocations.volumes() {
            if let Some(index) = cluster.index_of(node) {
                cluster.copies.entry(name.clone()).or_default().on.entry(index).or_default();
            }
        }
        move_room::reserve_all(state, &mut cluster);
        cluster
    }

    pub(crate) fn index_of(&self, node: &NodeId) -> Option<NodeIndex> {
        self.nodes.binary_search_by(|entry| entry.node.id.cmp(node)).ok()
    }

    pub(crate) fn index_of_name(&self, name: &NodeName) -> Option<NodeIndex> {
        self.nodes.iter().position(|entry| entry.node.name == *name)
    }

    pub(crate) fn nodes(&self) -> &[NodeCapacity<'a>] {
        &self.nodes
    }

    /// Returns the nodes that meet the constraints of all these services.
    pub(crate) fn nodes_admitting(&self, services: &[&ServiceSpec]) -> BTreeSet<NodeIndex> {
        let admits_all = |index: &NodeIndex| {
            let node = self.nodes[*index].node;
            services.iter().all(|service| filter::check_constraints(node, service).is_none())
        };
        (0..self.nodes.len()).filter(admits_all).collect()
    }

    /// Iterates over all nodes in ascending order of instance count.
    pub(crate) fn emptiest_first(&self) -> impl Iterator<Item = NodeIndex> {
        self.by_count.iter().map(|(_, node)| *node)
    }

    /// Records the measured free memory of each node. Only the first call has an effect.
    pub(crate) fn measure(&mut self, free_memory: impl Fn(&Node) -> Option<u64>) {
        if self.free_memory.is_empty() {
            self.free_memory = self.nodes.iter().map(|entry| free_memory(entry.node)).collect();
        }
    }

    /// Returns true if the node was measured and has less than `bytes` free.
    pub(crate) fn lacks_memory(&self, node: NodeIndex, bytes: u64) -> bool {
        self.free_memory.get(node).copied().flatten().is_some_and(|free| free < bytes)
    }

    pub(crate) fn take_memory(&mut self, node: NodeIndex, bytes: u64) {
        if let Some(Some(free)) = self.free_memory.get_mut(node) {
            *free = free.saturating_sub(bytes);
        }
    }

    pub(crate) fn copies_of(&self, volume: &str) -> Option<&VolumeCopies<'a>> {
        self.copies.get(volume)
    }

    /// Returns the address requirements of a replica in these scopes.
    pub(crate) fn demand<'b>(&'b self, scopes: &'b [Scope]) -> AddressDemand<'b> {
        self.addresses.demand(scopes, self.nodes.len(), |node| self.index_of(node))
    }

    /// Keeps the resources, ports and addresses of a replica that a move will start on a node.
    pub(crate) fn reserve(&mut self, index: NodeIndex, claims: Claims, replica: &ReplicaId) {
        let entry = &mut self.nodes[index];
        entry.allocated.to_mut().add(&claims, replica, false);
        self.addresses.place(&claims.scopes, index, &entry.node.id);
        self.reserved.entry(replica.clone()).or_default().push((index, claims));
    }

    pub(crate) fn is_reserved(&self, replica: &ReplicaId, index: NodeIndex) -> bool {
        self.reserved.get(replica).is_some_and(|all| all.iter().any(|(node, _)| *node == index))
    }

    /// Frees the room that was kept for a replica, so that the replica itself can take it.
    pub(crate) fn release(&mut self, replica: &ReplicaId) {
        for (index, claims) in self.reserved.remove(replica).unwrap_or_default() {
            self.nodes[index].allocated.to_mut().remove(&claims, replica, false);
        }
    }

    /// Reserves resources, volumes and addresses for a new instance.
    pub(crate) fn place(
        &mut self,
        index: NodeIndex,
        claims: &Claims,
        replica: &ReplicaId,
        slot: &Slot,
    ) {
        let entry = &mut self.nodes[index];
        self.by_count.remove(&(entry.allocated.n_instances, index));
        entry.allocated.to_mut().add(claims, replica, true);
        self.by_count.insert((entry.allocated.n_instances, index));
        for name in claims.volumes(slot) {
            self.copies.entry(name).or_default().on.entry(index).or_default();
        }
        self.addresses.place(&claims.scopes, index, &entry.node.id);
    }
}

/// Returns the slot number, or `None` for a slot of a global service.
pub(crate) fn index_of_slot(slot: &Slot) -> Option<u32> {
    match slot {
        Slot::Index(index) => Some(*index),
        Slot::Node(_) => None,
    }
}
