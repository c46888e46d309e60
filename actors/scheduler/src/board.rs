//! The room left on each node, as one pass sees it and fills it.
//!
//! Begun anew by each pass from what the ledger has counted, then kept up to date by the pass's own
//! placements, so that no decision counts anything again.

use crate::addresses::{Addresses, Demand};
use crate::filter::{self, Reason};
use crate::ledger::{Carried, Claims, Ledger};
use jaco_model::entity::{Node, Scope, Slot, Volume};
use jaco_model::{NodeId, ReplicaId, WallMs};
use jaco_state::State;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A node's position on the board.
pub(crate) type NodeIndex = usize;

/// Every member and what it carries.
#[derive(Debug)]
pub(crate) struct Board<'a> {
    /// By id.
    rooms: Vec<Room<'a>>,
    /// The nodes by their number of instances.
    by_count: BTreeSet<(u32, NodeIndex)>,
    copies: BTreeMap<String, Copies<'a>>,
    /// The address plan as this pass leaves it.
    pub(crate) addresses: Addresses<'a>,
    /// Measured free memory by node; empty until a lost replica needs it.
    free_memory: Vec<Option<u64>>,
}

/// The volumes of one name: all nodes may have one.
#[derive(Debug, Default)]
pub(crate) struct Copies<'a> {
    /// Members that hold one, or will once what was placed there has started, each with the replica
    /// whose data that is.
    pub(crate) on: BTreeMap<NodeIndex, Option<&'a Slot>>,
    /// Those that went with a node that was removed.
    pub(crate) lost: Vec<&'a Volume>,
}

/// One member and what it carries.
#[derive(Debug)]
pub(crate) struct Room<'a> {
    pub(crate) node: &'a Node,
    pub(crate) carried: Cow<'a, Carried>,
    /// It was down again and again, and is better spared.
    pub(crate) is_unsteady: bool,
    /// The reason why the node takes no replica of any service: filters 1 and 2, and filter 11.
    pub(crate) refusal: Option<Reason>,
    pub(crate) engine: Option<Reason>,
}

impl<'a> Board<'a> {
    /// The members as they are at `at`, in cluster time.
    pub(crate) fn build(state: &'a State, ledger: &'a Ledger, at: WallMs) -> Board<'a> {
        let room = |node: &'a Arc<Node>| {
            let carried = ledger.on(&node.id).map_or_else(Cow::default, Cow::Borrowed);
            Room {
                node,
                carried,
                is_unsteady: node.steadiness.spared_until(at).is_some(),
                refusal: filter::of_member(node),
                engine: filter::of_engine(node),
            }
        };
        let rooms: Vec<Room<'a>> = state.nodes.values().map(room).collect();
        let mut board = Board {
            by_count: rooms.iter().map(|room| room.carried.n_instances).zip(0..).collect(),
            rooms,
            copies: BTreeMap::new(),
            addresses: Addresses::look(state, at),
            free_memory: Vec::new(),
        };
        for volume in state.volumes.values().filter(|volume| !volume.removing) {
            let index = board.index_of(&volume.node);
            let copies = board.copies.entry(volume.name.clone()).or_default();
            match index {
                Some(index) => drop(copies.on.insert(index, volume.slot.as_ref())),
                None => copies.lost.push(volume),
            }
        }
        for (name, node) in ledger.volumes() {
            if let Some(index) = board.index_of(node) {
                board.copies.entry(name.clone()).or_default().on.entry(index).or_default();
            }
        }
        board
    }

    pub(crate) fn index_of(&self, node: &NodeId) -> Option<NodeIndex> {
        self.rooms.binary_search_by(|room| room.node.id.cmp(node)).ok()
    }

    pub(crate) fn rooms(&self) -> &[Room<'a>] {
        &self.rooms
    }

    /// All nodes, those with the fewest instances first.
    pub(crate) fn emptiest_first(&self) -> impl Iterator<Item = NodeIndex> {
        self.by_count.iter().map(|(_, node)| *node)
    }

    /// Takes the measured free memory of each node, once.
    pub(crate) fn measure(&mut self, free_memory: impl Fn(&Node) -> Option<u64>) {
        if self.free_memory.is_empty() {
            self.free_memory = self.rooms.iter().map(|room| free_memory(room.node)).collect();
        }
    }

    /// Returns whether a node is known to have fewer bytes free.
    pub(crate) fn lacks_memory(&self, node: NodeIndex, bytes: u64) -> bool {
        self.free_memory.get(node).copied().flatten().is_some_and(|free| free < bytes)
    }

    pub(crate) fn take_memory(&mut self, node: NodeIndex, bytes: u64) {
        if let Some(Some(free)) = self.free_memory.get_mut(node) {
            *free = free.saturating_sub(bytes);
        }
    }

    /// The volumes of a name, if there are any.
    pub(crate) fn copies_of(&self, volume: &str) -> Option<&Copies<'a>> {
        self.copies.get(volume)
    }

    /// The addresses that a service's replicas need in their networks.
    pub(crate) fn demand<'b>(&'b self, scopes: &'b [Scope]) -> Demand<'b> {
        self.addresses.demand(scopes, self.rooms.len(), |node| self.index_of(node))
    }

    /// Takes room for a new instance.
    pub(crate) fn place(
        &mut self,
        index: NodeIndex,
        claims: &Claims,
        replica: &ReplicaId,
        slot: &Slot,
    ) {
        let room = &mut self.rooms[index];
        self.by_count.remove(&(room.carried.n_instances, index));
        room.carried.to_mut().add(claims, replica, true);
        self.by_count.insert((room.carried.n_instances, index));
        for name in claims.volumes(slot) {
            self.copies.entry(name).or_default().on.entry(index).or_default();
        }
        self.addresses.place(&claims.scopes, index, &room.node.id);
    }
}

/// The number of a numbered slot.
pub(crate) fn index_of_slot(slot: &Slot) -> Option<u32> {
    match slot {
        Slot::Index(index) => Some(*index),
        Slot::Node(_) => None,
    }
}
