//! The jobs of a revision. Their slots use the rollouts of services, with these differences:
//!
//! - An instance is healthy once it has completed, however long that takes.
//! - No replacement, move or scale-down stops a running instance. The next one waits for it.
//! - A forced drain cancels a running instance, which is not repeated.
//! - At most `max_concurrent` instances run at a time.
//! - An instance that is lost with its node blocks its slot, unless it may be repeated.
//! - A job that a rollback has waived gets no instances, and its rollout is complete.
//!
//! Tested by `tests/testdata/50_jobs.txt` to `53_job_node_loss.txt`.

use crate::cluster::node_status::cancels;
use crate::deploy::rollout;
use crate::deploy::rollout_health::ReplicaHealth;
use crate::pass::decisions::Decisions;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::entity::{Instance, RevisionRecord, Rollout, RolloutState, Trigger};
use jaco_model::work::WorkKind;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;

/// The way out of a failed restart of a job. An old migration may never succeed again.
pub(crate) const FAILED_RESTART_HINT: &str = "the job holds back its dependants at their next \
    start; apply files with which it succeeds, or return to such files with `jaco rollback`";

/// Completes the rollout of a waived job, and stops the attempts that it would still make.
pub(crate) fn waive(state: &State, service: &Service<'_>, decisions: &mut Decisions<'_>) {
    let (deployment, name) = &service.key;
    let rollouts = decisions.rollouts();
    if !rollouts.has_completed(deployment, name, service.record.number) {
        let started = rollout::start(state, service, rollouts.get(&service.key));
        let completed = Rollout { state: RolloutState::Completed, total: 0, ..started };
        decisions.set_rollout(decisions.n_steps(), completed);
    }
    for instance in service.slots.iter().flat_map(SlotView::active) {
        if !state.is_finished(instance) && !state.is_running_job(instance) {
            decisions.retire(instance);
        }
    }
}

/// Cancels the running jobs on nodes that are drained by force and can report the stop.
pub(crate) fn cancel_drained(state: &State, name: &DeploymentName, decisions: &mut Decisions<'_>) {
    for run in state.active_runs_of(name).filter(|run| run.trigger == Trigger::Revision) {
        if let Some(instance) = run.instance.as_ref().and_then(|id| state.instances.get(id))
            && let Some(node) = state.nodes.get(&instance.node)
            && cancels(node, WorkKind::Job)
            && state.is_running_job(instance)
            && state.lost_instance(run).is_none()
        {
            let message = format!("canceled by the forced drain of {}", node.name);
            decisions.abort_run(&run.id, Fault::new(ErrorCode::RunCanceled, message));
        }
    }
}

/// Returns true if the rollback that made the current revision may go on without this job.
pub(crate) fn may_waive(state: &State, service: &Service<'_>) -> bool {
    let (deployment, job) = &service.key;
    let restored = service.record.restored_from.and_then(|from| state.revision(deployment, from));
    state.has_job_passed(restored.map_or(service.record, AsRef::as_ref), job)
}

/// Returns true if a revision has a job that has not passed, so that it has never worked.
pub(crate) fn has_open_job(state: &State, record: &RevisionRecord) -> bool {
    let services = record.spec.services.values();
    let mut jobs = services.filter(|spec| !spec.is_scheduled() && record.spec.job(spec).is_some());
    jobs.any(|job| !state.has_job_passed(record, &job.name))
}

/// Handles the slot of a job whose node is lost. Returns false if the rules for singletons apply
/// instead.
pub(crate) fn handle_lost(
    state: &State,
    slot: &mut SlotView<'_>,
    decisions: &mut Decisions<'_>,
) -> bool {
    if let Some(instance) = unconfirmed_instance(state, slot) {
        slot.stranded = Some(may_still_run(state, instance));
        return true;
    }
    // A run that has ended or never began is no reason to wait. Its volumes select the node.
    let is_over = slot.is_job
        && !slot.is_global()
        && slot.lost.iter().all(|lost| !state.is_running_job(lost));
    if is_over {
        slot.abandon(decisions);
        slot.lost.clear();
    }
    slot.is_interrupted()
}

/// Returns an instance that may be at work on a node that does not report, and has no lease.
fn unconfirmed_instance<'a>(state: &State, slot: &SlotView<'a>) -> Option<&'a Instance> {
    let may_repeat = |lost: &Instance| lost.status.leased && state.needs_lease(lost);
    let lost = slot.lost.iter().find(|lost| state.is_running_job(lost) && !may_repeat(lost));
    // The node has not confirmed the stop of a retired job either.
    let abandoned = slot.abandoned.iter().find(|retired| {
        retired.status.container_id.is_some()
            && !retired.status.leased
            && state.run_of(retired).is_some_and(|run| !run.state.has_ended())
    });
    lost.or(abandoned).copied()
}

fn may_still_run(state: &State, instance: &Instance) -> Fault {
    let host = jaco_state::host_of(state, &instance.node);
    let message = format!("{host} does not report, and the job may still run there");
    let run = state.run_of(instance).map_or("RUN", |run| run.id.as_str());
    let hint = format!("bring {host} back, or give the run up with `jaco job cancel {run}`");
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint)
}

/// Returns the number of instances that `max_concurrent` lets start now.
pub(crate) fn n_startable(service: &Service<'_>) -> usize {
    let Some(limit) = service.job.and_then(|job| job.max_concurrent) else { return usize::MAX };
    let is_busy = |slot: &&SlotView<'_>| {
        slot.placed
            || slot.running_job.is_some()
            || slot.current.is_some_and(|current| !current.status.state.has_ended())
            || slot.leaving.iter().any(|old| old.status.state.has_process())
    };
    let n_busy = service.slots.iter().chain(&service.surplus).filter(is_busy).count();
    (limit.max(1) as usize).saturating_sub(n_busy)
}

/// Returns true for a job with a failed slot.
pub(crate) fn has_failed(service: &Service<'_>) -> bool {
    service.job.is_some()
        && service.slots.iter().any(|slot| matches!(slot.health, ReplicaHealth::Failed(_)))
}

/// Gives a waiting reason to each slot whose next instance waits for a running job.
pub(crate) fn explain_running(service: &mut Service<'_>) {
    for slot in &mut service.slots {
        let Some(previous) = slot.running_job else { continue };
        if slot.current.is_none() && slot.stranded.is_none() && !slot.retired {
            slot.waiting_reason = Some(awaits_previous_run(previous));
        }
    }
}

fn awaits_previous_run(previous: &Instance) -> Fault {
    let message = format!("waits for the previous run, {}, to end", previous.id);
    let fault = Fault::new(ErrorCode::InUse, message).with_user(&previous.id);
    fault.with("hint", "`jaco job cancel` stops that run")
}
