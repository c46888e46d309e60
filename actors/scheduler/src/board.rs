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
use std::collections::BTreeMap;
use std::sync::Arc;

/// A node's position on the board.
pub(crate) type NodeIndex = usize;

/// Every member and what it carries.
#[derive(Debug)]
pub(crate) struct Board<'a> {
    /// By id.
    rooms: Vec<Room<'a>>,
    copies: BTreeMap<String, Copies<'a>>,
    /// The address plan as this pass leaves it.
    pub(crate) addresses: Addresses<'a>,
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
    /// Instances that are meant to stay, of all services.
    pub(crate) n_instances: u32,
    /// Whether it was down again and again, and is better spared.
    pub(crate) is_unsteady: bool,
    /// Why the node takes no replica of any service: filters 1 and 2, and filter 11.
    pub(crate) refusal: Option<Reason>,
    pub(crate) engine: Option<Reason>,
    /// The node's part in the choice between equals.
    pub(crate) lot: u64,
}

impl<'a> Board<'a> {
    /// The members as they are at `at`, in cluster time.
    pub(crate) fn build(state: &'a State, ledger: &'a Ledger, at: WallMs) -> Board<'a> {
        let room = |node: &'a Arc<Node>| {
            let carried = ledger.on(&node.id).map_or_else(Cow::default, Cow::Borrowed);
            Room {
                node,
                n_instances: carried.n_instances,
                carried,
                is_unsteady: node.steadiness.spared_until(at).is_some(),
                refusal: filter::of_member(node),
                engine: filter::of_engine(node),
                lot: lot(&[node.id.as_str()]),
            }
        };
        let mut board = Board {
            rooms: state.nodes.values().map(room).collect(),
            copies: BTreeMap::new(),
            addresses: Addresses::look(state, at),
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

    /// The volumes of a name, if there are any.
    pub(crate) fn copies_of(&self, volume: &str) -> Option<&Copies<'a>> {
        self.copies.get(volume)
    }

    /// What the replicas of a service ask for in their networks.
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
        room.carried.to_mut().add(claims, replica, true);
        room.n_instances += 1;
        for name in claims.volumes(slot) {
            self.copies.entry(name).or_default().on.entry(index).or_default();
        }
        self.addresses.place(&claims.scopes, index, &room.node.id);
    }
}

/// A number drawn for some texts, the same on every machine: FNV-1a, then the last steps of
/// SplitMix64, which spread it over all bits.
pub(crate) fn lot(texts: &[&str]) -> u64 {
    let bytes = texts.iter().flat_map(|text| text.bytes().chain([0]));
    let sum = bytes.fold(0xcbf2_9ce4_8422_2325, |sum: u64, byte| {
        (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    mix(sum)
}

/// Spreads a number over all bits.
pub(crate) fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

/// The number of a numbered slot.
pub(crate) fn index_of_slot(slot: &Slot) -> Option<u32> {
    match slot {
        Slot::Index(index) => Some(*index),
        Slot::Node(_) => None,
    }
}
