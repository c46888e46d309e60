//! Convergence of a revision, which `jaco apply` waits for.

use jaco_model::entity::{Desired, Instance, Replica, Rollout, RolloutState, Slot};
use jaco_model::{DeploymentName, Revision, ServiceName};
use jaco_state::{State, assess_instance, down_node_of, is_left_over, is_up_to_date, wanted_count};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns true if the revision is current, all desired replicas run it, and no rollout is in
/// progress. Old instances may still be draining. Replicas that wait for a down node are ignored,
/// because that wait is unbounded. So are stopped services and waived jobs. A job that is lost
/// with its node is not.
pub fn is_converged(state: &State, deployment: &DeploymentName, revision: Revision) -> bool {
    let Some(record) = state.current(deployment) else { return false };
    let leaving = state.deployments.get(deployment).is_none_or(|d| d.deleting.is_some());
    if leaving || record.number != revision {
        return false;
    }
    let mut services: BTreeSet<ServiceName> = record.spec.services.keys().cloned().collect();
    services.extend(state.services_with_replicas(deployment));
    services.into_iter().all(|service| is_service_converged(state, deployment, service, revision))
}

pub(crate) fn is_service_converged(
    state: &State,
    name: &DeploymentName,
    service: ServiceName,
    revision: Revision,
) -> bool {
    if state.is_stopped(name, &service) || state.is_waived(name, &service) {
        return true;
    }
    let spec = state.current(name).and_then(|record| record.spec.services.get(&service));
    let wanted = match (state.deployments.get(name), spec) {
        (Some(deployment), Some(spec)) => wanted_count(state, deployment, spec) as usize,
        (None, _) | (_, None) => 0,
    };
    let key = (name.clone(), service);
    let slots = state.replicas_of(&key);
    let instances = slots.flat_map(|slot| state.instances_of(&slot.id).map(move |i| (slot, i)));
    let wanted_ones = instances.filter(|(_, i)| i.desired == Desired::Run);
    let wanted_ones = wanted_ones.filter(|(_, instance)| !is_left_over(state, instance));
    let (lost, running): (Vec<_>, Vec<_>) =
        wanted_ones.partition(|(_, instance)| down_node_of(state, instance).is_some());
    let rollout = state.rollouts.get(&key);
    let is_rolled = rollout.is_some_and(|rollout| rollout.to == revision);
    let is_stranded = |(slot, _): &&(&Arc<Replica>, &Arc<Instance>)| {
        let is_numbered = matches!(slot.slot, Slot::Index(_));
        let has_another = running.iter().any(|(other, _)| other.id == slot.id);
        is_rolled && is_numbered && slot.waiting.is_some() && !has_another
    };
    let stranded = lost.iter().filter(is_stranded).count();
    let good = |(slot, instance): &(&Arc<Replica>, &Arc<Instance>)| {
        let restarted = instance.status.in_place_done >= instance.in_place;
        assess_instance(state, instance).1.is_available()
            && restarted
            && is_up_to_date(state, slot, instance)
    };
    running.len() + stranded == wanted
        && !lost.iter().any(|(_, instance)| state.is_running_job(instance))
        && running.iter().all(good)
        && !rollout.is_some_and(|rollout| blocks_convergence(rollout, revision))
}

/// Returns true if the rollout is still running or has failed for `revision`.
fn blocks_convergence(rollout: &Rollout, revision: Revision) -> bool {
    match rollout.state {
        RolloutState::InProgress => true,
        RolloutState::Paused | RolloutState::Aborted => rollout.to == revision,
        RolloutState::Completed => false,
    }
}
