//! The changes that a dry run makes to its copy of the state.

use jaco_model::command::{Command, Envelope};
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::{Fault, Identity, NodeName, RequestId, WallMs};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Cluster time does not pass in a dry run, so the nodes have been down for longer than any grace
/// period.
pub(crate) fn mark_down(state: &mut State, names: &BTreeSet<NodeName>) {
    for node in state.nodes.clone().values().filter(|node| names.contains(&node.name)) {
        let liveness_since = Some(WallMs(0));
        let lost = Node { status: NodeStatus::Down, liveness_since, ..Node::clone(node) };
        state.nodes.insert(lost.id.clone(), Arc::new(lost));
    }
}

pub(crate) fn send(state: &mut State, command: Command) -> Result<(), Fault> {
    let index = state.applied_index.saturating_add(1);
    let envelope = Envelope {
        // Each command needs its own id, or it would be deduplicated as a retry.
        request_id: RequestId(u128::MAX - u128::from(index)),
        at: WallMs(state.cluster_time().0.saturating_add(1)),
        identity: Identity::new("system"),
        os_user: None,
        token: None,
        receipt: None,
        trace: None,
        command,
    };
    jaco_state::apply(state, index, &envelope).result.map(|_| ())
}
