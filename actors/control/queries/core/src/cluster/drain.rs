//! The work on a node, and what keeps it from moving.

use jaco_model::NodeId;
use jaco_model::entity::{Desired, RolloutState, Slot};
use jaco_model::work::WorkKind;
use jaco_state::{
    InjectedBug, State, Work, containerless_work, is_injected, operation_work, with_node_reasons,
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

/// Returns the reason why a replica does not leave its node, which is drained or removed.
pub fn obstacle_to_move(state: &State, work: &Work<'_>) -> Option<String> {
    let instance = work.instance()?;
    let is_replica = matches!(work.kind, WorkKind::Replica | WorkKind::Singleton);
    // A global replica does not move, but stops last.
    let moves = is_replica && matches!(instance.slot, Slot::Index(_));
    if !moves || instance.desired == Desired::Stop {
        return None;
    }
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
