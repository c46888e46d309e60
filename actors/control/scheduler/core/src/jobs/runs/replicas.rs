//! Selects the replica in which the command of a schedule runs.
//!
//! A drain waits for the command in a replica, and moves the replica in the pass after its end. So a
//! replica on a drained node gets no command beside one that it has, or the wait might never end.

use super::dependencies;
use crate::pass::awaited::commands_in;
use crate::pass::snapshot::Snapshot;
use jaco_model::entity::{Desired, Instance, Run};
use jaco_model::work::{Outcome, WorkKind};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, disruption_of, host_of, shown_state};
use std::sync::Arc;

/// Returns the best replica for a command, or the reason why the command waits.
pub(super) fn select<'a>(snapshot: Snapshot<'a>, run: &Run) -> Result<&'a Instance, Fault> {
    let state = snapshot.state;
    let key = (run.deployment.clone(), run.service.clone());
    let ready = state.instances_of_service(&key).map(Arc::as_ref).filter(|instance| {
        instance.desired == Desired::Run && shown_state(state, instance).is_ready()
    });
    let (available, leaving): (Vec<&Instance>, Vec<&Instance>) =
        ready.partition(|instance| takes_commands(state, instance));
    let best = available.into_iter().min_by_key(|instance| {
        // During a rollout, the command is meant for the new version.
        let is_outdated = instance.revision != run.revision;
        let is_silent = !snapshot.is_responsive(&instance.node);
        (
            is_outdated,
            is_silent,
            state.is_being_drained(&instance.node),
            has_successor(state, instance),
        )
    });
    // A dependency that blocks the replicas is the better explanation.
    dependencies::check_in_replica(state, run, best)?;
    best.ok_or_else(|| match leaving.first() {
        Some(instance) => replica_leaves(state, instance),
        None => no_ready_replica(run),
    })
}

fn takes_commands(state: &State, instance: &Instance) -> bool {
    let node = state.nodes.get(&instance.node);
    let Some(disruption) = node.and_then(|node| disruption_of(node)) else { return true };
    WorkKind::ReplicaCommand.outcome(disruption) == Outcome::Awaited
        && commands_in(state, instance).next().is_none()
}

fn has_successor(state: &State, instance: &Instance) -> bool {
    let mut slot = state.instances_of(&instance.id.replica);
    slot.any(|other| other.id > instance.id && other.desired == Desired::Run)
}

fn replica_leaves(state: &State, instance: &Instance) -> Fault {
    let host = host_of(state, &instance.node);
    let message = format!("waits until {} has left {host}, which is drained", instance.id.replica);
    Fault::new(ErrorCode::Unschedulable, message).with_host(host)
}

fn no_ready_replica(run: &Run) -> Fault {
    Fault::new(ErrorCode::Unschedulable, format!("no replica of {} is ready", run.service))
}
