//! Selects the instances that a rollout monitors, evaluates them, and reports the failed slots.
//!
//! `rollout_health.rs` has the rules for a single instance.

use crate::data::data_handover::awaited_writer;
use crate::deploy::handover::is_staged;
use crate::deploy::rollout::policy;
use crate::deploy::rollout_health::{
    Limits, ReplicaHealth, evaluate, evaluate_job, exits, other_services_starting,
};
use crate::deploy::rollout_routes;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::pass::timers::VisitTimers;
use jaco_model::entity::{Instance, InstanceState, Rollout, RolloutState};
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;

/// Sets the health of each slot whose current instance is monitored.
pub(crate) fn evaluate_slots(
    snapshot: Snapshot<'_>,
    service: &mut Service<'_>,
    rollout: &Rollout,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    if rollout.state == RolloutState::Completed {
        return;
    }
    let Snapshot { state, now, .. } = snapshot;
    let monitor = policy(service, rollout).monitor;
    for slot in &mut service.slots {
        let Some(instance) = slot.current else { continue };
        if !is_monitored(slot, instance, rollout) {
            continue;
        }
        // An instance that is not allowed to start yet must not run into its timeouts.
        let awaits_backups =
            instance.status.fault.as_ref().is_some_and(Fault::awaits_deploy_backup);
        if is_staged(state, slot, instance)
            || awaited_writer(&instance.status).is_some()
            || awaits_backups
        {
            slot.health = ReplicaHealth::Waiting { until: None };
            continue;
        }
        let ignore_exits = exits(&instance.status) > 0 && other_services_starting(state, instance);
        let phase_timer = timers.phase_timer(instance, ignore_exits);
        slot.health = if service.job.is_some() {
            evaluate_job(instance, service.spec, phase_timer, now.mono)
        } else {
            let limits = Limits {
                monitor,
                start_limit: service.spec.start_limit,
                takes_over: slot.old_is_ready(),
                allow_recovery: rollout.state == RolloutState::Paused,
            };
            evaluate(instance, phase_timer, limits, now.mono)
        };
        if let ReplicaHealth::Waiting { until: Some(until) } = slot.health {
            revisit.at(until);
        }
    }
    rollout_routes::evaluate_slots(state, service, rollout);
}

/// Returns true if the rollout must evaluate the instance: the rollout created it, it was never
/// ready, or it is taking over from another instance. Unchanged instances are not evaluated,
/// except for jobs that have not completed.
pub(crate) fn is_monitored(slot: &SlotView<'_>, current: &Instance, rollout: &Rollout) -> bool {
    if current.created_at >= rollout.started_at {
        return true;
    }
    let status = &current.status;
    if slot.is_job {
        return status.state != InstanceState::Completed;
    }
    let never_served = !status.state.is_ready()
        && status.last_health_at.is_none()
        && !status.history.iter().any(|step| step.to.is_ready());
    let is_newest = slot.outdated.iter().all(|old| old.id.generation < current.id.generation);
    let takes_over = !slot.outdated.is_empty() && (is_newest || !status.state.is_ready());
    never_served || takes_over
}

/// Returns the number of slots whose replacement has failed, and the error of the first.
pub(crate) fn failures(
    state: &State,
    service: &Service<'_>,
    rollout: &Rollout,
) -> (u32, Option<Fault>) {
    let has_failed = |slot: &SlotView<'_>| {
        matches!(slot.health, ReplicaHealth::Failed(_))
            || slot.was_tried(&service.wanted, rollout.started_at)
    };
    match service.slots.iter().find(|slot| has_failed(slot)) {
        Some(first) => (service.count_slots(has_failed), Some(error_of(state, service, first))),
        None => (0, None),
    }
}

fn error_of(state: &State, service: &Service<'_>, slot: &SlotView<'_>) -> Fault {
    let cause = match &slot.health {
        ReplicaHealth::Failed(fault) => fault.clone(),
        ReplicaHealth::Healthy | ReplicaHealth::Waiting { .. } => {
            slot.last_ended().and_then(last_error).unwrap_or_else(never_ready)
        }
    };
    let mut fault = cause.with_service(&service.spec.name).with("replica", &slot.id);
    let Some(failed) = slot.current.or(slot.last_ended()) else { return fault };
    if slot.is_job
        && let Some(code) = failed.status.exit_code
    {
        fault = fault.with("exit_code", code);
    }
    fault.with_instance(&failed.id).with_host(jaco_state::host_of(state, &failed.node))
}

fn last_error(instance: &Instance) -> Option<Fault> {
    let status = &instance.status;
    let earlier = status.history.iter().rev().find_map(|step| step.fault.as_ref());
    status.fault.as_ref().or(earlier).cloned()
}

fn never_ready() -> Fault {
    Fault::new(ErrorCode::StartTimeout, "the container did not become ready in time")
}
