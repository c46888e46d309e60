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

use crate::data_handover::awaited_writer;
use crate::handover::is_staged;
use crate::jobs::FAILED_RESTART_HINT;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::rollout_health::{
    Limits, ReplicaHealth, evaluate, evaluate_job, exits, may_be_migrating, other_services_starting,
};
use crate::slot_view::SlotView;
use jaco_model::command::Rollback;
use jaco_model::entity::{Instance, InstanceState, RevisionStatus, Rollout, RolloutState};
use jaco_model::spec::{FailureAction, UpdatePolicy};
use jaco_model::{ErrorCode, Fault, Revision};

impl<'a> Pass<'a> {
    /// Starts, advances or finishes the service's rollout.
    pub(crate) fn reconcile_rollout(&mut self, service: &mut Service<'a>) {
        let existing = self.rollout(&service.key).cloned();
        let (mut rollout, is_new) = match existing {
            Some(rollout) if !needs_new_rollout(service, &rollout) => (rollout, false),
            before => (self.start_rollout(service, before), true),
        };
        let position = self.n_steps();
        if rollout.state == RolloutState::Aborted {
            self.propose_rollback(service, &mut rollout);
            self.set_rollout(position, rollout);
            return;
        }
        self.evaluate_slots(service, &rollout);
        let policy = policy(service, &rollout);
        let failed = self.count_failures(service, &mut rollout);
        let is_job = service.job.is_some();
        let is_restored = rollout.is_rollback && rollout.from != Some(rollout.to);
        if is_job && failed.is_some() && is_restored && self.may_waive(service) {
            // A completed rollback with failures waives the job, so that it holds back nothing.
            (rollout.state, rollout.reason) = (RolloutState::Completed, None);
        }
        if let Some(mut fault) = failed.filter(|_| rollout.state == RolloutState::InProgress)
            && exceeds_failure_ratio(&rollout, policy)
        {
            if is_job && rollout.from == Some(rollout.to) && fault.detail("hint").is_none() {
                fault = fault.with("hint", FAILED_RESTART_HINT);
            }
            rollout.reason = Some(fault);
            // A job that had failed before its rollout began says nothing about the revision.
            match is_job && is_new {
                true => self.pause_rollout(service, &mut rollout),
                false => self.fail_rollout(service, &mut rollout, policy),
            }
        }
        if rollout.state == RolloutState::Aborted {
            // Store the decision first. The next pass proposes the rollback.
            self.set_rollout(position, rollout);
            return;
        }
        self.hand_over(service, policy);
        self.advance_rollout(service, &mut rollout, policy);
        self.set_rollout(position, rollout);
    }

    pub(crate) fn start_rollout(
        &mut self,
        service: &Service<'a>,
        before: Option<Rollout>,
    ) -> Rollout {
        // `from` is the last revision that was rolled out completely: the rollback target.
        let ran = before.and_then(|before| match before.state {
            RolloutState::Completed => Some(before.to),
            RolloutState::InProgress | RolloutState::Paused | RolloutState::Aborted => before.from,
        });
        let total = service.slots.iter().filter(|slot| !slot.is_exempt() && slot.current.is_none());
        let total = u32::try_from(total.count()).unwrap_or(u32::MAX);
        Rollout {
            deployment: service.deployment.name.clone(),
            service: service.spec.name.clone(),
            from: ran,
            to: service.record.number,
            state: RolloutState::InProgress,
            is_rollback: service.record.restored_from.is_some(),
            total,
            done: 0,
            failures: 0,
            started_at: self.cluster_time(),
            reason: None,
        }
    }

    /// Evaluates the health of the monitored instances.
    fn evaluate_slots(&mut self, service: &mut Service<'a>, rollout: &Rollout) {
        if rollout.state == RolloutState::Completed {
            return;
        }
        let (monitor, start_limit) = (policy(service, rollout).monitor, service.spec.start_limit);
        let allow_recovery = rollout.state == RolloutState::Paused;
        for slot in &mut service.slots {
            let Some(instance) = slot.current.filter(|i| is_monitored(slot, i, rollout)) else {
                continue;
            };
            // An instance that is not allowed to start yet must not run into its timeouts.
            if is_staged(self.state, slot, instance) || awaited_writer(&instance.status).is_some() {
                slot.health = ReplicaHealth::Waiting { until: None };
                continue;
            }
            let ignore_exits =
                exits(&instance.status) > 0 && other_services_starting(self.state, instance);
            let phase_timer =
                self.timers.phase_timer(&self.old_timers, instance, ignore_exits, self.now.mono);
            let takes_over = slot.old_is_ready();
            let limits = Limits { monitor, start_limit, takes_over, allow_recovery };
            slot.health = match service.job {
                Some(_) => evaluate_job(instance, service.spec, phase_timer, self.now.mono),
                None => evaluate(instance, phase_timer, limits, self.now.mono),
            };
            if let ReplicaHealth::Waiting { until: Some(until) } = slot.health {
                self.requeue_at(until);
            }
        }
    }

    /// Counts the slots whose replacement failed; returns the first reason.
    fn count_failures(&self, service: &Service<'a>, rollout: &mut Rollout) -> Option<Fault> {
        let mut first = None;
        let mut failures = 0;
        for slot in &service.slots {
            let fault = match &slot.health {
                ReplicaHealth::Failed(fault) => Some(fault.clone()),
                ReplicaHealth::Healthy | ReplicaHealth::Waiting { .. } => {
                    let tried = slot.was_tried(&service.wanted, rollout.started_at);
                    tried.then(|| last_error(slot.last_ended()))
                }
            };
            let Some(fault) = fault else { continue };
            failures += 1;
            first.get_or_insert_with(|| {
                let mut fault = fault.with("service", &service.spec.name).with("replica", &slot.id);
                let Some(failed) = slot.current.or(slot.last_ended()) else { return fault };
                if let Some(code) = failed.status.exit_code.filter(|_| slot.is_job) {
                    fault = fault.with("exit_code", code);
                }
                fault
                    .with("instance", &failed.id)
                    .with("host", jaco_state::host_of(self.state, &failed.node))
            });
        }
        if rollout.state != RolloutState::Completed {
            rollout.failures = failures;
        }
        first
    }

    /// Aborts the rollout if a rollback is configured and possible; otherwise pauses it.
    fn fail_rollout(
        &mut self,
        service: &Service<'a>,
        rollout: &mut Rollout,
        policy: &UpdatePolicy,
    ) {
        let wants_rollback = policy.failure_action == FailureAction::Rollback
            && !rollout.is_rollback
            && !self.has_migration(service);
        if wants_rollback && self.rollback_target(service, rollout).is_some() {
            rollout.state = RolloutState::Aborted;
        } else {
            self.pause_rollout(service, rollout);
        }
    }

    /// Returns true if any service of the revision may be migrating data. A rollback affects the
    /// whole deployment and would interrupt the migration.
    fn has_migration(&self, service: &Service<'a>) -> bool {
        service.record.spec.services.values().any(|spec| {
            let mut instances =
                self.state.instances_of_service(&(service.key.0.clone(), spec.name.clone()));
            instances.any(|it| it.revision == service.record.number && may_be_migrating(spec, it))
        })
    }

    fn pause_rollout(&mut self, service: &Service<'a>, rollout: &mut Rollout) {
        rollout.state = RolloutState::Paused;
        self.settle_revision(service.record, service.deployment, RevisionStatus::Failed);
    }

    /// Returns the newest retained revision that is known to have worked.
    fn rollback_target(&self, service: &Service<'a>, rollout: &Rollout) -> Option<Revision> {
        let name = &service.deployment.name;
        let ran = |from: Option<Revision>| {
            from.filter(|from| *from < rollout.to && self.state.revision(name, *from).is_some())
        };
        let others = service.record.spec.services.keys().filter_map(|other| {
            ran(self.rollout(&(name.clone(), other.clone())).and_then(|rollout| rollout.from))
        });
        // A failed restart did not change the revision, so there is nothing to roll back.
        if rollout.from == Some(rollout.to) {
            return None;
        }
        // A service added by this revision has no `from`; use that of the other services.
        let target = self.state.revision(name, ran(rollout.from).or_else(|| others.max())?)?;
        (!self.has_open_job(target)).then_some(target.number)
    }

    /// Proposes the rollback of an aborted rollout. Pauses the rollout instead if there is no
    /// target or the rollback was rejected.
    fn propose_rollback(&mut self, service: &Service<'a>, rollout: &mut Rollout) {
        self.unsettled = true;
        let name = &service.deployment.name;
        let rejection = self.local.rollback_rejection(name, rollout.to).cloned();
        let to = self.rollback_target(service, rollout).filter(|_| rejection.is_none());
        if to.is_none() {
            self.pause_rollout(service, rollout);
        } else if !self.rollbacks.iter().any(|rollback| rollback.deployment == *name) {
            self.rollbacks.push(Rollback {
                deployment: name.clone(),
                to,
                cause: rollout.reason.clone(),
                discard_writes: false,
                expected_revision: Some(rollout.to),
            });
        }
    }
}

/// Returns the update or rollback policy, depending on the kind of rollout.
pub(crate) fn policy<'a>(service: &Service<'a>, rollout: &Rollout) -> &'a UpdatePolicy {
    if rollout.is_rollback { &service.spec.rollback } else { &service.spec.update }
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
        RolloutState::Paused => {
            let newest_nonce = |slot: &SlotView<'_>| {
                let lost = slot.lost.iter().copied();
                let instances = slot.active().chain(slot.last_ended()).chain(lost);
                instances.max_by_key(|i| i.id.generation).map(|i| i.restart_nonce)
            };
            let requested_nonce = |slot: &SlotView<'_>| slot.replica.map_or(0, |r| r.restart_nonce);
            let restart_pending =
                |slot: &SlotView<'_>| newest_nonce(slot).is_some_and(|n| n < requested_nonce(slot));
            let restart_applied = |slot: &SlotView<'_>| {
                requested_nonce(slot) > 0 && newest_nonce(slot) == Some(requested_nonce(slot))
            };
            slots().any(restart_pending) && !slots().any(restart_applied)
        }
    }
}

/// Returns true if the rollout must evaluate the instance: the rollout created it, it was never
/// ready, or it is taking over from another instance. Unchanged instances are not evaluated,
/// except for jobs that have not completed.
pub(crate) fn is_monitored(slot: &SlotView<'_>, current: &Instance, rollout: &Rollout) -> bool {
    let status = &current.status;
    if slot.is_job {
        return current.created_at >= rollout.started_at
            || status.state != InstanceState::Completed;
    }
    let never_served = !status.state.is_ready()
        && status.last_health_at.is_none()
        && !status.history.iter().any(|step| step.to.is_ready());
    let newest = slot.outdated.iter().all(|old| old.id.generation < current.id.generation);
    let takes_over = !slot.outdated.is_empty() && (newest || !status.state.is_ready());
    current.created_at >= rollout.started_at || never_served || takes_over
}

fn exceeds_failure_ratio(rollout: &Rollout, policy: &UpdatePolicy) -> bool {
    let tolerated = u64::from(policy.max_failure_ppm) * u64::from(rollout.total.max(1));
    policy.failure_action != FailureAction::Continue
        && u64::from(rollout.failures) * 1_000_000 > tolerated
}

fn last_error(instance: Option<&Instance>) -> Fault {
    let fault = instance.and_then(|instance| {
        let status = &instance.status;
        let history = status.history.iter().rev().find_map(|step| step.fault.clone());
        status.fault.clone().or(history)
    });
    fault.unwrap_or_else(|| {
        Fault::new(ErrorCode::StartTimeout, "the container did not become ready in time")
    })
}
