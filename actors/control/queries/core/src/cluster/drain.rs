//! The work on a node, and what keeps it from moving.

use crate::deploy::blockers::{placement_blocker, rollout_blocker};
use jaco_model::NodeId;
use jaco_model::entity::{Desired, Drain, Instance, RolloutState, Slot};
use jaco_model::work::WorkKind;
use jaco_state::{
    InjectedBug, State, Work, containerless_work, is_injected, operation_work, shown_state,
    with_node_reasons,
};

/// Returns the work on a node.
pub fn work_on<'a>(state: &'a State, node: &'a NodeId) -> impl Iterator<Item = Work<'a>> {
    let instances = state.unfinished_on(node).map(|instance| state.instance_work(instance));
    let runs = state.active_runs().filter_map(|run| containerless_work(run));
    let involved = state.open_operations().filter(move |open| open.involves(node));
    let operations = involved.map(move |open| Work { node: Some(node), ..operation_work(open) });
    let all = instances.chain(runs.chain(operations).filter(move |work| work.node == Some(node)));
    all.filter(|work| work.run().is_none() || !is_injected(InjectedBug::DrainedBesideRuns))
}

/// Returns the instance of a replica that has yet to move to another node.
fn moving_instance<'a>(work: &Work<'a>) -> Option<&'a Instance> {
    let instance = work.instance()?;
    let is_replica = matches!(work.kind, WorkKind::Replica | WorkKind::Singleton);
    // A global replica does not move, but stops last.
    let moves = is_replica && matches!(instance.slot, Slot::Index(_));
    (moves && instance.desired != Desired::Stop).then_some(instance)
}

/// Returns what a user must do if a replica stays on its node until then, which is drained or removed.
pub fn drain_blocker(state: &State, work: &Work<'_>) -> Option<String> {
    let instance = moving_instance(work)?;
    let node = state.nodes.get(&instance.node)?;
    // A replica that does not serve is stopped without a successor, as any is in a forced drain.
    let is_serving = shown_state(state, instance).is_ready();
    if !is_serving || node.drain == Some(Drain::Stop) {
        return None;
    }
    if let Some(blocker) = rollout_blocker(state, instance) {
        return blocker.detail("hint").map(str::to_owned);
    }
    let waiting = state.replicas.get(&instance.id.replica)?.waiting.as_ref()?;
    placement_blocker(state, &instance.deployment, waiting)?;
    let service = format!("{}/{}", instance.deployment, instance.service);
    Some(format!("uncordon or add a node on which {service} may run, or run `jaco stop {service}`"))
}

/// Returns the reason why a replica does not leave its node, which is drained or removed.
pub fn obstacle_to_move(state: &State, work: &Work<'_>) -> Option<String> {
    let instance = moving_instance(work)?;
    if let Some(reason) = &state.replicas.get(&instance.id.replica)?.waiting {
        return Some(with_node_reasons(reason).message);
    }
    let rollout = state.rollouts.get(&(instance.deployment.clone(), instance.service.clone()))?;
    match (rollout.state, &rollout.reason) {
        (RolloutState::Paused, Some(cause)) => Some(format!(
            "its rollout is paused until an apply, rollback or restart: {}",
            cause.message
        )),
        (RolloutState::Completed, _) if rollout.failures > 0 => {
            Some("its successor has failed; an apply or restart tries again".to_owned())
        }
        _ => None,
    }
}
