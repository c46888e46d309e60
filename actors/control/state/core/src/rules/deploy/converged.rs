//! The finished global one-shots that stay on nodes which take no work.

use crate::State;
use jaco_model::entity::{Instance, Node, NodeStatus, Slot};
use std::sync::Arc;

/// Returns true for a global one-shot that stays on a node which takes no work. The desired count
/// leaves it out.
pub fn is_left_over(state: &State, instance: &Instance) -> bool {
    let takes_work = |node: &Arc<Node>| node.status == NodeStatus::Ready && node.schedulable;
    matches!(instance.slot, Slot::Node(_))
        && state.is_finished(instance)
        && !state.nodes.get(&instance.node).is_some_and(takes_work)
}
