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

use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::rollout_health::ReplicaHealth;
use crate::slot_view::SlotView;
use jaco_model::command::{RunStep, Step};
use jaco_model::entity::{Drain, Instance, RevisionRecord, Rollout, RolloutState, Trigger};
use jaco_model::{DeploymentName, ErrorCode, Fault, level};

/// The way out of a failed restart of a job. An old migration may never succeed again.
pub(crate) const FAILED_RESTART_HINT: &str = "the job holds back its dependants at their next \
    start; apply files with which it succeeds, or return to such files with `jaco rollback`";

impl<'a> Pass<'a> {
    /// Completes the rollout of a waived job, and stops the attempts that it would still make.
    pub(crate) fn waive_job(&mut self, service: &Service<'a>) {
        let before = self.rollout(&service.key).cloned();
        let state = RolloutState::Completed;
        if before.as_ref().is_none_or(|it| it.to != service.record.number || it.state != state) {
            let rollout = Rollout { state, total: 0, ..self.start_rollout(service, before) };
            self.set_rollout(self.n_steps(), rollout);
        }
        for instance in service.slots.iter().flat_map(SlotView::active) {
            if !self.state.is_finished(instance) && !self.state.is_running_job(instance) {
                self.retire(instance);
            }
        }
    }

    /// Cancels the running jobs on nodes that are drained by force and can report the stop.
    pub(crate) fn cancel_drained_jobs(&mut self, name: &DeploymentName) {
        let state = self.state;
        for run in state.active_runs_of(name).filter(|it| it.trigger == Trigger::Revision) {
            if let Some(instance) = run.instance.as_ref().and_then(|id| state.instances.get(id))
                && let Some(node) = state.nodes.get(&instance.node)
                && node.drain == Some(Drain::Stop)
                && state.is_running_job(instance)
                && state.lost_instance(run).is_none()
            {
                let message = format!("canceled by the forced drain of {}", node.name);
                let cause = Fault::new(ErrorCode::RunCanceled, message);
                self.push(Step::Run { change: RunStep::Abort { run: run.id.clone(), cause } });
            }
        }
    }

    /// Returns true if the rollback that made the current revision may go on without this job.
    pub(crate) fn may_waive(&self, service: &Service<'a>) -> bool {
        let (name, job) = &service.key;
        let restored = service.record.restored_from.and_then(|it| self.state.revision(name, it));
        self.state.has_job_passed(restored.map_or(service.record, |it| it), job)
    }

    /// Returns true if a revision has a job that has not passed, so that it has never worked.
    pub(crate) fn has_open_job(&self, record: &RevisionRecord) -> bool {
        let services = record.spec.services.values();
        let mut jobs = services.filter(|it| !it.is_scheduled() && record.spec.job(it).is_some());
        self.state.feature_level() >= level::JOBS
            && jobs.any(|it| !self.state.has_job_passed(record, &it.name))
    }

    /// Handles the slot of a job whose node is lost. Returns false if the rules for singletons
    /// apply instead.
    pub(crate) fn handle_lost_job(&mut self, slot: &mut SlotView<'a>) -> bool {
        let state = self.state;
        let may_repeat = |it: &Instance| it.status.leased && state.needs_lease(it);
        let lost = slot.lost.iter().find(|it| state.is_running_job(it) && !may_repeat(it));
        // The node has not confirmed the stop of a retired job either.
        let abandoned = slot.abandoned.iter().find(|it| {
            it.status.container_id.is_some()
                && !it.status.leased
                && state.run_of(it).is_some_and(|run| !run.state.has_ended())
        });
        if let Some(lost) = lost.or(abandoned) {
            let host = jaco_state::host_of(state, &lost.node);
            let message = format!("{host} does not report, and the job may still run there");
            let run = state.run_of(lost).map_or("RUN", |run| run.id.as_str());
            let hint =
                format!("bring {host} back, or give the run up with `jaco job cancel {run}`");
            slot.held = Some(
                Fault::new(ErrorCode::NodeLost, message).with("host", host).with("hint", hint),
            );
            return true;
        }
        // A run that has ended or never began is no reason to wait. Its volumes select the node.
        let is_over = slot.is_job
            && !slot.is_global()
            && slot.lost.iter().all(|it| !state.is_running_job(it));
        if is_over {
            self.abandon(slot);
            slot.lost.clear();
        }
        slot.is_interrupted()
    }
}

impl Service<'_> {
    /// Returns the number of instances that `max_concurrent` lets start now.
    pub(crate) fn n_startable(&self) -> usize {
        let Some(limit) = self.job.and_then(|job| job.max_concurrent) else { return usize::MAX };
        let is_busy = |slot: &&SlotView<'_>| {
            slot.placed
                || slot.running_job.is_some()
                || slot.current.is_some_and(|it| !it.status.state.has_ended())
                || slot.leaving.iter().any(|it| it.status.state.has_process())
        };
        let n_busy = self.slots.iter().chain(&self.surplus).filter(is_busy).count();
        (limit.max(1) as usize).saturating_sub(n_busy)
    }

    /// Returns true for a job with a failed slot.
    pub(crate) fn is_failed_job(&self) -> bool {
        self.job.is_some()
            && self.slots.iter().any(|it| matches!(it.health, ReplicaHealth::Failed(_)))
    }

    /// Gives a waiting reason to each slot whose next instance waits for a running job.
    pub(crate) fn explain_running_jobs(&mut self) {
        for slot in self.slots.iter_mut().filter(|it| it.current.is_none() && it.held.is_none()) {
            if let Some(previous) = slot.running_job.filter(|_| !slot.retired) {
                let message = format!("waits for the previous run, {}, to end", previous.id);
                let fault = Fault::new(ErrorCode::InUse, message).with("by", &previous.id);
                slot.waiting_reason = Some(fault.with("hint", "`jaco job cancel` stops that run"));
            }
        }
    }
}
