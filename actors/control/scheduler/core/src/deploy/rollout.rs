//! Rollout state machine: updates one service to the current revision.
//!
//! ```text
//!            start                   all slots are healthy
//!  (none) ─────────▶ in_progress ──────────────────────────────▶ completed
//!                        │  too many failures                        ▲
//!                        ├──────────────────▶ paused ────────────────┘
//!                        └──────────────────▶ aborted ──▶ Rollback creates the next revision
//! ```
//!
//! The `Rollout` record stores the overall state. The progress of each slot is derived from its
//! instances, so that a new leader can continue the rollout.
//!
//! Tested by `tests/testdata/02_rolling_update.txt` and `03_failure_and_rollback.txt`.

use crate::deploy::rollout_health::{ReplicaHealth, may_be_migrating};
use crate::deploy::rollout_monitor::{self, is_monitored};
use crate::deploy::rollout_routes;
use crate::jobs::revision_jobs::{self, FAILED_RESTART_HINT};
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::command::Rollback;
use jaco_model::entity::{Deployment, RevisionRecord, RevisionStatus, Rollout, RolloutState};
use jaco_model::spec::{FailureAction, UpdatePolicy};
use jaco_model::{Revision, ServiceName};
use jaco_state::State;

/// The rollout of one service while a pass updates it. Only this type changes its state.
#[derive(Debug)]
pub(crate) struct RolloutDraft<'a> {
    rollout: Rollout,
    policy: &'a UpdatePolicy,
    /// This pass has started the rollout.
    is_new: bool,
    /// The place of its step: before those that the rollout causes.
    position: usize,
}

impl<'a> RolloutDraft<'a> {
    pub(crate) fn resume_or_start(
        state: &State,
        service: &Service<'a>,
        decisions: &Decisions<'_>,
    ) -> RolloutDraft<'a> {
        let latest = decisions.rollouts().get(&service.key);
        let resumed = latest.filter(|latest| !needs_new_rollout(service, latest));
        let rollout = match resumed {
            Some(rollout) => rollout.clone(),
            None => start(state, service, latest),
        };
        RolloutDraft {
            policy: policy(service, &rollout),
            rollout,
            is_new: resumed.is_none(),
            position: decisions.n_steps(),
        }
    }

    pub(crate) fn record(&self) -> &Rollout {
        &self.rollout
    }

    pub(crate) fn policy(&self) -> &'a UpdatePolicy {
        self.policy
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.rollout.state == RolloutState::Aborted
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.rollout.state == RolloutState::InProgress
    }

    /// Counts the failed slots. With too many, pauses the rollout, or aborts it if a rollback is
    /// configured and possible.
    pub(crate) fn handle_failures(
        &mut self,
        state: &State,
        service: &Service<'_>,
        decisions: &mut Decisions<'_>,
    ) {
        let (n_failures, first) = rollout_monitor::failures(state, service, &self.rollout);
        if self.rollout.state != RolloutState::Completed {
            self.rollout.failures = n_failures;
        }
        let Some(mut fault) = first else { return };
        let is_job = service.job.is_some();
        let is_restart = is_restart(&self.rollout);
        if is_job
            && self.rollout.is_rollback
            && !is_restart
            && revision_jobs::may_waive(state, service)
        {
            // A completed rollback with failures waives the job, so that it blocks nothing.
            return self.complete();
        }
        if !self.is_in_progress() || !self.exceeds_failure_ratio() {
            return;
        }
        if is_job && is_restart && fault.detail("hint").is_none() {
            fault = fault.with("hint", FAILED_RESTART_HINT);
        }
        self.rollout.reason = Some(fault);
        // A job that had failed before its rollout began says nothing about the revision.
        let had_failed_before = is_job && self.is_new;
        if !had_failed_before && self.may_roll_back(state, decisions.rollouts(), service) {
            self.rollout.state = RolloutState::Aborted;
        } else {
            self.pause(service, decisions);
        }
    }

    /// Counts the slots that are done, and completes the rollout if nothing is left to do.
    pub(crate) fn update_progress(&mut self, service: &Service<'_>) {
        let rollout = &mut self.rollout;
        if matches!(rollout.state, RolloutState::Completed | RolloutState::Aborted) {
            return;
        }
        // Slots may have been added since the rollout started.
        let n_concerned = service.count_slots(|slot| is_concerned(rollout, slot));
        rollout.total = rollout.total.max(n_concerned);
        // `done` never decreases, although a new leader monitors recent instances again. It is
        // frozen while a slot is stranded, because the progress there is unknown.
        if service.slots.iter().all(|slot| !slot.is_exempt()) {
            let n_undone = service.count_slots(|slot| !is_done(slot));
            rollout.done = rollout.done.max(rollout.total.saturating_sub(n_undone));
        }
        if !service.slots.iter().any(|slot| is_open(service, rollout, slot)) {
            self.complete();
        }
    }

    /// Proposes the rollback of an aborted rollout. Pauses the rollout instead if there is no
    /// target, or if a rollback from its revision was `rejected`.
    pub(crate) fn roll_back(
        &mut self,
        state: &State,
        service: &Service<'_>,
        rejected: Option<Revision>,
        decisions: &mut Decisions<'_>,
    ) {
        let target = rollback_target(state, decisions.rollouts(), service, &self.rollout);
        if target.is_none() || rejected == Some(self.rollout.to) {
            return self.pause(service, decisions);
        }
        decisions.roll_back(Rollback {
            deployment: service.deployment.name.clone(),
            to: target,
            cause: self.rollout.reason.clone(),
            discard_writes: false,
            restore_data: None,
            undo: None,
            expected_revision: Some(self.rollout.to),
        });
    }

    pub(crate) fn store(self, decisions: &mut Decisions<'_>) {
        decisions.set_rollout(self.position, self.rollout);
    }

    fn complete(&mut self) {
        self.rollout.state = RolloutState::Completed;
        self.rollout.reason = None;
    }

    fn pause(&mut self, service: &Service<'_>, decisions: &mut Decisions<'_>) {
        self.rollout.state = RolloutState::Paused;
        decisions.settle_revision(service.deployment, service.record, RevisionStatus::Failed);
    }

    fn exceeds_failure_ratio(&self) -> bool {
        let Rollout { total, failures, .. } = self.rollout;
        let tolerated = u64::from(self.policy.max_failure_ppm) * u64::from(total.max(1));
        self.policy.failure_action != FailureAction::Continue
            && u64::from(failures) * 1_000_000 > tolerated
    }

    fn may_roll_back(&self, state: &State, rollouts: &Rollouts<'_>, service: &Service<'_>) -> bool {
        self.policy.failure_action == FailureAction::Rollback
            && !self.rollout.is_rollback
            && !has_migration(state, service)
            && rollback_target(state, rollouts, service, &self.rollout).is_some()
    }
}

/// Returns a new rollout of the service to the current revision.
pub(crate) fn start(state: &State, service: &Service<'_>, before: Option<&Rollout>) -> Rollout {
    // `from` is the last revision that was rolled out completely: the rollback target.
    let from = before.and_then(|before| match before.state {
        RolloutState::Completed => Some(before.to),
        RolloutState::InProgress | RolloutState::Paused | RolloutState::Aborted => before.from,
    });
    Rollout {
        deployment: service.deployment.name.clone(),
        service: service.spec.name.clone(),
        from,
        to: service.record.number,
        state: RolloutState::InProgress,
        is_rollback: service.record.restored_from.is_some(),
        total: service.count_slots(|slot| !slot.is_exempt() && slot.current.is_none()),
        done: 0,
        failures: 0,
        // A lower bound for the timestamps of later commands.
        started_at: state.cluster_time(),
        reason: None,
    }
}

/// Marks a failed revision as active again once all of its rollouts have completed.
pub(crate) fn reactivate_revision(
    deployment: &Deployment,
    record: &RevisionRecord,
    decisions: &mut Decisions<'_>,
) {
    let has_completed = |service: &ServiceName| {
        decisions.rollouts().has_completed(&deployment.name, service, record.number)
    };
    if record.status == RevisionStatus::Failed && record.spec.services.keys().all(has_completed) {
        decisions.settle_revision(deployment, record, RevisionStatus::Active);
    }
}

/// Returns the update or rollback policy, depending on the kind of rollout.
pub(crate) fn policy<'a>(service: &Service<'a>, rollout: &Rollout) -> &'a UpdatePolicy {
    if rollout.is_rollback { &service.spec.rollback } else { &service.spec.update }
}

fn is_restart(rollout: &Rollout) -> bool {
    rollout.from == Some(rollout.to)
}

/// Returns true if a new rollout must start, because of a new revision or because instances of the
/// same revision must be replaced.
fn needs_new_rollout(service: &Service<'_>, existing: &Rollout) -> bool {
    if existing.to != service.record.number {
        return true;
    }
    let slots = || service.slots.iter().filter(|slot| !slot.is_exempt());
    match existing.state {
        RolloutState::InProgress | RolloutState::Aborted => false,
        // A restart or a drain has made an instance outdated, or a job has yet to run.
        RolloutState::Completed => slots().any(|slot| {
            (!slot.outdated.is_empty() || service.job.is_some())
                && !slot.is_interrupted()
                && slot.current.is_none()
                && !slot.was_tried(&service.wanted, existing.started_at)
        }),
        // Only a new restart request ends a pause. If any slot already has the requested nonce, the
        // paused rollout is that restart.
        RolloutState::Paused => slots().any(is_restart_pending) && !slots().any(is_restart_applied),
    }
}

fn is_restart_pending(slot: &SlotView<'_>) -> bool {
    newest_nonce(slot).is_some_and(|nonce| nonce < slot.requested_nonce())
}

fn is_restart_applied(slot: &SlotView<'_>) -> bool {
    slot.requested_nonce() > 0 && newest_nonce(slot) == Some(slot.requested_nonce())
}

fn newest_nonce(slot: &SlotView<'_>) -> Option<u64> {
    let instances = slot.active().chain(slot.last_ended()).chain(slot.lost.iter().copied());
    Some(instances.max_by_key(|instance| instance.id.generation)?.restart_nonce)
}

/// Returns true if the slot counts towards the rollout's `total`.
fn is_concerned(rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    match slot.current {
        Some(current) => is_monitored(slot, current, rollout),
        None => !slot.is_exempt(),
    }
}

/// Returns true if the slot has only a healthy, up-to-date instance, or is exempt.
fn is_done(slot: &SlotView<'_>) -> bool {
    slot.is_exempt()
        || (slot.current.is_some()
            && slot.outdated.is_empty()
            && slot.health == ReplicaHealth::Healthy)
}

/// Returns true if the slot keeps the rollout from completing.
fn is_open(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    let was_tried = slot.was_tried(&service.wanted, rollout.started_at);
    let given_up = rollout.state == RolloutState::InProgress
        && (matches!(slot.health, ReplicaHealth::Failed(_)) || was_tried);
    // The loss of the slot's node does not clear the failure that paused the rollout.
    let still_failed = rollout.state == RolloutState::Paused && was_tried;
    still_failed || (!is_done(slot) && !given_up)
}

/// Returns true if any service of the revision may be migrating data. A rollback affects the whole
/// deployment and would interrupt the migration.
fn has_migration(state: &State, service: &Service<'_>) -> bool {
    let Service { deployment, record, .. } = *service;
    record.spec.services.values().any(|spec| {
        state.instances_of_service(&(deployment.name.clone(), spec.name.clone())).any(|instance| {
            instance.revision == record.number
                && may_be_migrating(state, &record.spec, spec, instance)
        })
    })
}

/// Returns the newest retained revision that is known to have worked.
fn rollback_target(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
    rollout: &Rollout,
) -> Option<Revision> {
    // A failed restart did not change the revision, so there is nothing to roll back.
    if is_restart(rollout) {
        return None;
    }
    let name = &service.deployment.name;
    let is_retained = |from: &Revision| *from < rollout.to && state.revision(name, *from).is_some();
    let target = match rollout.from.filter(is_retained) {
        Some(own) => own,
        // A service added by this revision has no `from`; use that of the other services.
        None => {
            let others = service.record.spec.services.keys();
            let froms = others.filter_map(|other| rollouts.of(name, other)?.from);
            let newest = froms.filter(is_retained).max();
            // None has a `from` if all were renamed.
            newest.or_else(|| rollout_routes::inherited_from(state, service, rollout))?
        }
    };
    // An earlier revision cannot read the data, which may have new writes by now.
    let target = state.oldest_revision_for_data(name).map_or(target, |oldest| target.max(oldest));
    if target >= rollout.to || revision_jobs::has_open_job(state, state.revision(name, target)?) {
        return None;
    }
    Some(target)
}
