//! Placement filter 10: the node needs a free address in each network of the replica, or must be
//! able to get a new block from the pool.
//!
//! The state machine allocates the blocks when it applies a placement. This module predicts those
//! allocations with the same rule, including the ones of the current pass.

use crate::placement::allocations::NodeAllocation;
use crate::placement::capacity::NodeIndex;
use crate::placement::filter::Reason;
use crate::placement::select_node::Rejections;
use jaco_model::entity::{Block, Scope};
use jaco_model::{Fault, NodeId, ReplicaId, WallMs};
use jaco_state::{FreeBlocks, State};
use std::collections::{BTreeMap, BTreeSet};

/// Reason code: the pool has no free block of the required size.
pub(crate) const POOL_EXHAUSTED: &str = "subnet_pool_exhausted";

/// Existing blocks, blocks allocated by this pass, and the free part of the pool.
#[derive(Debug)]
pub(crate) struct AddressAllocator<'a> {
    state: &'a State,
    at: WallMs,
    /// False until the cluster has an IPAM configuration. The filter accepts every node until then.
    has_ipam: bool,
    free: FreeBlocks,
    new: BTreeMap<Scope, BTreeSet<NodeIndex>>,
}

/// Address requirements of a service. Valid until the next placement.
#[derive(Debug)]
pub(crate) struct AddressDemand<'a> {
    networks: Vec<Network<'a>>,
    /// Cache from the networks in which a node has no block to the first one that cannot get a
    /// block. Many nodes lack the same networks.
    shortage_cache: BTreeMap<Vec<usize>, Option<usize>>,
}

#[derive(Debug)]
struct Network<'a> {
    scope: &'a Scope,
    prefix: u8,
    /// Indexed by node: true if the node has a block in this network.
    has_block: Vec<bool>,
}

impl<'a> AddressAllocator<'a> {
    /// Reads the allocations at cluster time `at`.
    pub(crate) fn from_state(state: &'a State, at: WallMs) -> AddressAllocator<'a> {
        let has_ipam = state.cluster.as_ref().is_some_and(|cluster| cluster.ipam.is_some());
        let free = state.free_blocks_at(at);
        AddressAllocator { state, at, has_ipam, free, new: BTreeMap::new() }
    }

    /// Precomputes the part of the check that is the same for all nodes.
    pub(crate) fn demand<'b>(
        &'b self,
        scopes: &'b [Scope],
        n_nodes: usize,
        index_of: impl Fn(&NodeId) -> Option<NodeIndex>,
    ) -> AddressDemand<'b> {
        let network = |scope: &'b Scope| {
            let mut has_block = vec![false; n_nodes];
            let old = self.state.blocks_of(scope).filter_map(|(node, _)| index_of(node));
            let new = self.new.get(scope).into_iter().flatten().copied();
            for node in old.chain(new) {
                has_block[node] = true;
            }
            Network { scope, prefix: self.state.block_prefix(scope), has_block }
        };
        let networks =
            if self.has_ipam { scopes.iter().map(network).collect() } else { Vec::new() };
        AddressDemand { networks, shortage_cache: BTreeMap::new() }
    }

    /// Returns the reason why the replica cannot get its addresses on a node, if any. The addresses
    /// of `own` count as free, because that replica stops first.
    pub(crate) fn rejection(
        &self,
        demand: &mut AddressDemand<'_>,
        node: NodeIndex,
        allocated: &NodeAllocation,
        own: Option<&ReplicaId>,
    ) -> Option<Reason> {
        let AddressDemand { networks, shortage_cache } = demand;
        let mut lacking = Vec::new();
        for (index, Network { scope, prefix, has_block }) in networks.iter().enumerate() {
            if !has_block[node] {
                lacking.push(index);
                continue;
            }
            let capacity = Block::capacity(*prefix);
            if allocated.n_attached(scope, own) >= usize::try_from(capacity).unwrap_or(usize::MAX) {
                let detail = format!("{scope} has {capacity} addresses here");
                return Some(Reason::with("network_block_full", detail));
            }
        }
        let missing = *shortage_cache.entry(lacking).or_insert_with_key(|lacking| {
            // Allocate on a copy: the replica needs all of its blocks at once.
            let mut free = self.free.clone();
            let mut gets_none = |index: &usize| {
                let lowest = free.lowest(networks[*index].prefix);
                !lowest.is_some_and(|net| free.take(net))
            };
            lacking.iter().copied().find(|index| gets_none(index))
        });
        let Network { scope, prefix, .. } = &networks[missing?];
        let reason = Reason::with(POOL_EXHAUSTED, format!("{scope} wants a /{prefix}"));
        Some(Reason { block: Some(*prefix), ..reason })
    }

    /// Allocates the blocks that the node does not have yet in these scopes.
    pub(crate) fn place(&mut self, scopes: &[Scope], index: NodeIndex, node: &NodeId) {
        for scope in scopes {
            let is_new = self.new.get(scope).is_some_and(|nodes| nodes.contains(&index));
            if !self.has_ipam || is_new || self.state.block(scope, node).is_some() {
                continue;
            }
            if let Some(net) = self.free.lowest(self.state.block_prefix(scope)) {
                self.free.take(net);
                self.new.entry(scope.clone()).or_default().insert(index);
            }
        }
    }

    /// Builds the error for a slot that is unschedulable because the pool is exhausted.
    pub(crate) fn exhausted(&self, rejections: &Rejections<'_>) -> Fault {
        let prefix = rejections.iter().find_map(|(_, reason)| reason.block);
        let prefix = prefix.unwrap_or_else(|| self.state.ipam().block_prefix);
        self.state.pool_exhausted(prefix, self.at).with("free", self.free.addresses())
    }
}
