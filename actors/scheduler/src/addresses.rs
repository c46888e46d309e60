//! Filter 10: whether a node has an address for a replica in each of its networks, or can get the
//! block that would hold it.
//!
//! The state machine gives blocks out as it places, and by the same rule; what is placed in this
//! pass is counted here as it will be there.

use crate::board::NodeIndex;
use crate::choose::Refusals;
use crate::filter::Reason;
use crate::ledger::Carried;
use jaco_model::entity::{Block, Scope};
use jaco_model::{Fault, NodeId, ReplicaId, WallMs};
use jaco_state::{Space, State};
use std::collections::{BTreeMap, BTreeSet};

/// No node can get a block of the pool.
pub(crate) const POOL_EXHAUSTED: &str = "subnet_pool_exhausted";

/// Blocks that are there or were given out by this pass, and what is left.
#[derive(Debug)]
pub(crate) struct Addresses<'a> {
    state: &'a State,
    at: WallMs,
    /// Whether there is a plan; before that nothing is given out and nothing is refused.
    planned: bool,
    free: Space,
    new: BTreeMap<Scope, BTreeSet<NodeIndex>>,
}

/// What the replicas of a service ask of any node, while nothing is placed.
#[derive(Debug)]
pub(crate) struct Demand<'a> {
    networks: Vec<Network<'a>>,
    /// The network that gets no block, by those that lack one: many nodes are alike.
    short: BTreeMap<Vec<usize>, Option<usize>>,
}

#[derive(Debug)]
struct Network<'a> {
    scope: &'a Scope,
    prefix: u8,
    /// By node, whether it has a block of it.
    holds: Vec<bool>,
}

impl<'a> Addresses<'a> {
    /// The plan at `at`, in cluster time.
    pub(crate) fn look(state: &'a State, at: WallMs) -> Addresses<'a> {
        let planned = state.cluster.as_ref().is_some_and(|cluster| cluster.ipam.is_some());
        let free = state.free_space(at);
        Addresses { state, at, planned, free, new: BTreeMap::new() }
    }

    /// Looks up once what is the same for all nodes.
    pub(crate) fn demand<'b>(
        &'b self,
        scopes: &'b [Scope],
        n_nodes: usize,
        index_of: impl Fn(&NodeId) -> Option<NodeIndex>,
    ) -> Demand<'b> {
        let network = |scope: &'b Scope| {
            let mut holds = vec![false; n_nodes];
            let old = self.state.blocks_of(scope).filter_map(|(node, _)| index_of(node));
            let new = self.new.get(scope).into_iter().flatten().copied();
            old.chain(new).for_each(|node| holds[node] = true);
            Network { scope, prefix: self.state.block_prefix(scope), holds }
        };
        let networks = scopes.iter().filter(|_| self.planned).map(network).collect();
        Demand { networks, short: BTreeMap::new() }
    }

    /// Why a replica gets no address on a node. `own` is a replica that leaves before it comes.
    pub(crate) fn refusal(
        &self,
        demand: &mut Demand<'_>,
        node: NodeIndex,
        carried: &Carried,
        own: Option<&ReplicaId>,
    ) -> Option<Reason> {
        let Demand { networks, short } = demand;
        let mut lacking = Vec::new();
        for (index, Network { scope, prefix, holds }) in networks.iter().enumerate() {
            if !holds[node] {
                lacking.push(index);
                continue;
            }
            let capacity = Block::capacity(*prefix);
            if carried.n_attached(scope, own) >= usize::try_from(capacity).unwrap_or(usize::MAX) {
                let detail = format!("{scope} has {capacity} addresses here");
                return Some(Reason::with("network_block_full", detail));
            }
        }
        let missing = *short.entry(lacking).or_insert_with_key(|lacking| {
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

    /// Gives out the blocks that a replica of these scopes lacks on a node.
    pub(crate) fn place(&mut self, scopes: &[Scope], index: NodeIndex, node: &NodeId) {
        for scope in scopes {
            let is_new = self.new.get(scope).is_some_and(|nodes| nodes.contains(&index));
            if !self.planned || is_new || self.state.block(scope, node).is_some() {
                continue;
            }
            if let Some(net) = self.free.lowest(self.state.block_prefix(scope)) {
                self.free.take(net);
                self.new.entry(scope.clone()).or_default().insert(index);
            }
        }
    }

    /// Why some slot has no node, when blocks are what is missing.
    pub(crate) fn exhausted(&self, refusals: &Refusals<'_>) -> Fault {
        let prefix = refusals.iter().find_map(|(_, reason)| reason.block);
        let prefix = prefix.unwrap_or_else(|| self.state.ipam().block_prefix);
        self.state.pool_exhausted(prefix, self.at).with("free", self.free.addresses())
    }
}
