//! The order of the decisions for one deployment, for each of its services, and for a rollout.
//!
//! This file decides nothing itself. It hands each rule the parts of the pass that the rule needs.

use crate::cluster::{broken_paths, crash_loop, even_spread, evictions, node_loss};
use crate::data::{data_handover, deploy_backups, lost_data, moves, restores, standbys};
use crate::deploy::rollout::{self, RolloutDraft};
use crate::deploy::{
    dependencies, fill_slots, handover, removal, rollout_monitor, rollout_steps, scale, stop,
};
use crate::jobs::{revision_jobs, runs};
use crate::pass::decisions::Decisions;
use crate::pass::placer::Placer;
use crate::pass::replacer::Replacer;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::snapshot::Snapshot;
use crate::pass::timers::VisitTimers;
use crate::pass::{awaited, waiting_reasons};
use jaco_model::Revision;
use jaco_model::entity::{Deployment, RevisionRecord};

/// The visit of one deployment by a pass.
#[derive(Debug)]
pub(crate) struct Visit<'p, 'a> {
    snapshot: Snapshot<'a>,
    decisions: &'p mut Decisions<'a>,
    placer: &'p mut Placer<'a>,
    replacer: &'p mut Replacer<'a>,
    timers: VisitTimers,
    revisit: Revisit,
    /// The revision from which the state machine has rejected a rollback.
    rejected_rollback: Option<Revision>,
}

impl<'p, 'a> Visit<'p, 'a> {
    pub(crate) fn new(
        snapshot: Snapshot<'a>,
        decisions: &'p mut Decisions<'a>,
        placer: &'p mut Placer<'a>,
        replacer: &'p mut Replacer<'a>,
        timers: VisitTimers,
        rejected_rollback: Option<Revision>,
    ) -> Visit<'p, 'a> {
        let revisit = Revisit::new(snapshot);
        Visit { snapshot, decisions, placer, replacer, timers, revisit, rejected_rollback }
    }

    /// Makes the decisions for a deployment. Returns the input for its next visit.
    pub(crate) fn run(mut self, deployment: &'a Deployment) -> (Revisit, VisitTimers) {
        let state = self.snapshot.state;
        let n_before = self.decisions.count();
        if deployment.deleting.is_some() {
            let Visit { decisions, timers, revisit, .. } = &mut self;
            removal::delete_deployment(state, deployment, decisions, timers, revisit);
        } else if let Some(record) = state.current(&deployment.name) {
            self.reconcile_revision(deployment, record);
        }
        self.placer.await_addresses(&mut self.revisit);
        // The state machine may drop a step, and then no event marks the deployment dirty.
        if self.decisions.count() > n_before {
            self.revisit.mark_contending();
        }
        (self.revisit, self.timers)
    }

    fn reconcile_revision(&mut self, deployment: &'a Deployment, record: &'a RevisionRecord) {
        let state = self.snapshot.state;
        let Visit { decisions, timers, revisit, .. } = self;
        removal::remove_services(state, deployment, record, decisions, timers, revisit);
        for spec in dependencies::topological_order(&record.spec) {
            let rollouts = self.decisions.rollouts();
            let mut service = Service::from_state(state, rollouts, deployment, record, spec);
            self.reconcile_service(&mut service);
            deploy_backups::drop_past_reasons(&mut service);
            waiting_reasons::store(&service, self.decisions, &mut self.revisit);
        }
        let Visit { decisions, placer, timers, revisit, .. } = self;
        rollout::reactivate_revision(deployment, record, decisions);
        deploy_backups::end_overdue_wait(record, decisions, revisit);
        restores::reconcile(state, record, decisions, timers, revisit);
        moves::reconcile(self.snapshot, &deployment.name, decisions, revisit);
        if self.snapshot.settings.manages_standbys {
            standbys::reconcile(self.snapshot, &deployment.name, decisions, timers, revisit);
        }
        revision_jobs::cancel_drained(state, &deployment.name, decisions);
        runs::reconcile(self.snapshot, deployment, placer, decisions, revisit);
    }

    fn reconcile_service(&mut self, service: &mut Service<'a>) {
        let snapshot = self.snapshot;
        let state = snapshot.state;
        let Visit { decisions, placer, timers, revisit, .. } = self;
        scale::scale_slots(state, service, decisions, revisit);
        if service.is_stopped() {
            return stop::stop_service(state, service, decisions, revisit);
        }
        if state.is_waived(&service.deployment.name, &service.spec.name) {
            return revision_jobs::waive(state, service, decisions);
        }
        let n_locked = restores::set_locked_slots_aside(state, service, decisions);
        if n_locked > 0 && service.slots.is_empty() {
            return;
        }
        node_loss::handle(snapshot, service, placer, decisions, timers, revisit);
        lost_data::strand_slots(state, service);
        self.reconcile_rollout(service);
        let Visit { decisions, placer, revisit, .. } = self;
        evictions::evict(state, service, placer, decisions);
        data_handover::release_data(state, service, decisions, revisit);
        fill_slots::fill(state, service, placer, decisions, revisit);
        // Optional moves come last, so that required placements get the capacity first.
        crash_loop::move_replicas(snapshot, service, placer, decisions);
        broken_paths::leave_avoided_nodes(snapshot, service, placer, decisions, revisit);
        even_spread::even_out(snapshot, service, placer, decisions, revisit);
        revision_jobs::explain_running(service);
        awaited::explain(service);
    }

    fn reconcile_rollout(&mut self, service: &mut Service<'a>) {
        let state = self.snapshot.state;
        let mut rollout = RolloutDraft::resume_or_start(state, service, self.decisions);
        if rollout.is_aborted() {
            self.revisit.mark_unsettled();
            rollout.roll_back(state, service, self.rejected_rollback, self.decisions);
        } else {
            self.advance_rollout(service, &mut rollout);
        }
        rollout.store(self.decisions);
    }

    fn advance_rollout(&mut self, service: &mut Service<'a>, rollout: &mut RolloutDraft<'a>) {
        let snapshot = self.snapshot;
        let state = snapshot.state;
        let Visit { decisions, placer, replacer, timers, revisit, .. } = self;
        rollout_monitor::evaluate_slots(snapshot, service, rollout.record(), timers, revisit);
        rollout.handle_failures(state, service, decisions);
        if rollout.is_aborted() {
            // Store the decision first. The next pass proposes the rollback.
            return;
        }
        handover::hand_over(state, service, rollout.policy(), decisions, revisit);
        rollout.update_progress(service);
        if rollout.is_in_progress() {
            revisit.mark_unsettled();
            let rollouts = decisions.rollouts();
            let due = rollout_steps::due_slots(state, rollouts, service, rollout, timers, revisit);
            replacer.replace_slots(service, &due, rollout.policy(), placer, decisions, revisit);
        }
    }
}
