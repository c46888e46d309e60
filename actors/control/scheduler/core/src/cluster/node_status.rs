//! Questions about a node that several rules ask.

use jaco_model::NodeId;
use jaco_model::entity::{Drain, Instance, Node};
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_state::{State, disruption_of};
use std::collections::BTreeSet;

/// The nodes whose daemons do not answer now, which the state shows only once they are down.
#[derive(Debug, Default)]
pub(crate) struct SilentNodes {
    pub(crate) suspects: BTreeSet<NodeId>,
    pub(crate) restarting: BTreeSet<NodeId>,
}

impl SilentNodes {
    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.suspects.contains(node) || self.restarting.contains(node)
    }
}

/// Returns true if a drain or removal evicts an instance. One that a move takes along stays until then.
pub(crate) fn must_leave(state: &State, instance: &Instance) -> bool {
    state.is_being_drained(&instance.node)
        && !state.is_kept_on(&instance.id.replica, &instance.node)
}

/// Returns true if the node's drain stops replicas even without a replacement.
pub(crate) fn is_drained_by_force(state: &State, node: &NodeId) -> bool {
    state.nodes.get(node).is_some_and(|node| node.drain == Some(Drain::Stop))
}

/// Returns true if the node is drained or removed in a way that cancels work of this kind.
pub(crate) fn cancels(node: &Node, kind: WorkKind) -> bool {
    match disruption_of(node) {
        // The end of the removal ends the work, with a result that no node reports.
        None | Some(Disruption::ForcedRemove) => false,
        Some(disruption) => kind.outcome(disruption) == Outcome::Ended,
    }
}
