//! The meaning of "drained", and the words for defects, work and a cluster without a leader.

use jaco_model::entity::{Defects, Instance, InstanceState, Node};
use jaco_model::{Fault, NodeId};
use jaco_queries::{entry_wait, work_on};
use jaco_state::{State, Work, WorkEntity};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns a copy to show on a node that has found defects in itself, which its own state may
/// never list. The copy must never be stored.
#[must_use]
pub fn with_defects(state: &State, node: &NodeId, found: &Defects) -> State {
    let mut shown = state.clone();
    if let Some(record) = state.nodes.get(node) {
        let mut record = Node::clone(record);
        record.defects.extend(found.clone());
        shown.nodes.insert(node.clone(), Arc::new(record));
    }
    shown
}

/// Returns a copy to show on a node that has no leader because of `cause`. No report reaches
/// the state there, so an instance is `lost` if its node is unreachable, or if it stops without
/// a lease. The copy must never be stored.
#[must_use]
pub fn without_leader(state: &State, cause: &Fault, suspects: &BTreeSet<NodeId>) -> State {
    let mut shown = state.clone();
    for instance in state.instances.values().filter(|instance| !instance.status.state.has_ended()) {
        let stops = state.current_specs_of(instance).is_some_and(|(_, service)| {
            instance.status.leased
                || instance.status.data_lease.is_some()
                || service.partition_grace.is_some()
        });
        let effect = if suspects.contains(&instance.node) {
            "its node is unreachable"
        } else if stops {
            "it stops when its node has no majority"
        } else {
            continue;
        };
        let mut instance = Instance::clone(instance);
        let message = format!("{effect}: {}", cause.message);
        instance.status.fault = Some(Fault { message, ..cause.clone() });
        instance.status.state = InstanceState::Lost;
        shown.instances.insert(instance.id.clone(), Arc::new(instance));
    }
    shown
}

/// Returns the kind and the name in words, such as `backup of shop/db`.
pub fn describe_work(work: &Work<'_>) -> String {
    let title = work.kind.title();
    match (work.entity, work.container()) {
        // It follows the rules of a restore, and so has that kind.
        (WorkEntity::Operation(operation), _) if operation.as_upgrade().is_some() => {
            format!("upgrade of {}", operation.subject())
        }
        (WorkEntity::Operation(_), _) => format!("{title} of {}", work.name()),
        (WorkEntity::Run(run), Some(container)) => {
            format!("command {} in {}", run.id, container.replica)
        }
        (WorkEntity::Run(run), None) if run.in_replica => format!("command {}", run.id),
        (WorkEntity::Run(_) | WorkEntity::Instance { .. }, _) => {
            format!("{title} {}", work.name())
        }
    }
}

/// Returns true if a drain has left no work on the node, and visitors no longer come to it.
pub fn is_drained(state: &State, node: &Node) -> bool {
    node.drain.is_some()
        && work_on(state, &node.id).next().is_none()
        && entry_wait(state, node).is_none()
}
