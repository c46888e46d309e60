//! Ends instances whose node cannot report it. A node that returns finds their containers missing
//! from the state, and removes them as orphans.

use super::report::end_instance;
use crate::apply::{Tx, replay};
use jaco_model::entity::{Desired, Instance, Node, NodeStatus};
use jaco_model::{Millis, ReplicaId};

/// Time that a node gets to remove its orphans after it or its engine has returned.
const CLEANUP_TIME: Millis = Millis::secs(600);

/// Returns true if retiring the instance ends it at once, because it has no process and its node
/// cannot report.
pub(in crate::apply) fn ends_when_retired(tx: &Tx<'_>, instance: &Instance) -> bool {
    match tx.state.nodes.get(&instance.node) {
        Some(node) => {
            let is_over = instance.run.is_some()
                && tx.state.run_of(instance).is_none_or(|run| run.state.has_ended());
            node.status == NodeStatus::Down && (is_over || tx.state.outlives_node(instance))
        }
        None => true,
    }
}

/// Ends the instances of a slot if all of them are retired and on down nodes.
pub(in crate::apply) fn abandon(tx: &mut Tx<'_>, replica: &ReplicaId) {
    let is_abandoned = |instance: &Instance| {
        let node = tx.state.nodes.get(&instance.node);
        instance.desired == Desired::Stop
            && node.is_some_and(|node| node.status == NodeStatus::Down)
    };
    let instances: Vec<Instance> =
        tx.state.instances_of(replica).map(|instance| (**instance).clone()).collect();
    if !tx.state.predates(replay::LEFTOVERS) && instances.iter().all(is_abandoned) {
        for instance in instances {
            let from = instance.status.state;
            end_instance(tx, instance, from);
        }
    }
}

/// Returns true if some node may have containers of ended instances. Their names must not be used
/// again, or the node would adopt them.
pub(in crate::apply) fn may_exist(tx: &Tx<'_>) -> bool {
    let may_have_some = |node: &Node| {
        let returned = node.liveness_since.max(node.engine_since);
        node.status == NodeStatus::Down
            || node.lacks_engine()
            || returned.is_some_and(|at| at.0.saturating_add(CLEANUP_TIME.0) > tx.now.0)
    };
    !tx.state.predates(replay::LEFTOVERS) && tx.state.nodes.values().any(|node| may_have_some(node))
}
