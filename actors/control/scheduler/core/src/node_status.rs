//! Questions about a node that several rules ask.

use jaco_model::NodeId;
use jaco_model::entity::NodeStatus;
use jaco_state::State;

/// Returns true if the node exists and is not down, so that its reports are current.
pub(crate) fn is_alive(state: &State, node: &NodeId) -> bool {
    state.nodes.get(node).is_some_and(|node| node.status != NodeStatus::Down)
}

/// Returns true if the node is being drained or removed.
pub(crate) fn is_drained(state: &State, node: &NodeId) -> bool {
    state.nodes.get(node).is_some_and(|node| node.drain.is_some() || node.leaving.is_some())
}

/// Returns true if the node is down, is removed, or has lost its engine.
pub(crate) fn has_failed(state: &State, node: &NodeId) -> bool {
    !is_alive(state, node) || state.nodes.get(node).is_some_and(|node| node.lacks_engine())
}
