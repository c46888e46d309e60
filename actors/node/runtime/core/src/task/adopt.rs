//! Adopts existing containers after a restart of the daemon, after an engine outage, and at each
//! periodic observation.

use super::attempts::{Attempts, Ending};
use super::health::{HealthMonitor, HealthStatus};
use super::phase::{AfterStop, GracefulStop, Phase, Running, Startup, Unseen};
use super::{Assignment, TrackedContainer, faults};
use crate::ContainerFacts;
use crate::context::Context;
use jaco_model::entity::InstanceState;
use jaco_model::exit::Exit;
use jaco_model::spec::RestartCondition;

/// The circumstances in which an instance takes over what an observation has found.
#[derive(Debug)]
pub(super) struct Adoption<'a> {
    assignment: &'a Assignment,
    /// The last reported state.
    before: InstanceState,
    /// This core tracked the container before the engine went down.
    after_outage: bool,
}

impl<'a> Adoption<'a> {
    /// For the first observation since the engine came up.
    pub(super) fn of_unseen(unseen: &Unseen, assignment: &'a Assignment) -> Adoption<'a> {
        let before = state_before_loss(assignment, unseen.last_state());
        Adoption { assignment, before, after_outage: unseen.is_after_outage() }
    }

    /// For a container that appears, or runs, although the core has not asked for that.
    pub(super) fn of_unexpected(assignment: &'a Assignment) -> Adoption<'a> {
        Adoption { assignment, before: InstanceState::Pending, after_outage: false }
    }

    /// Adopts the container, if there is one.
    pub(super) fn adopt(
        &self,
        facts: Option<&ContainerFacts>,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
        cx: &mut Context<'_>,
    ) -> Phase {
        let Some(facts) = facts else {
            container.forget();
            if !self.has_lost_attempt() {
                return Phase::without_container(self.before);
            }
            let exit = Exit::with_code(attempts.assume_exit(self.assignment));
            return attempts.exited(Ending::new(exit, health), self.assignment, cx);
        };
        let stop = self.pending_stop(facts, cx);
        if stop.is_none() && facts.running {
            return self.adopt_running(facts, container, attempts, health, cx);
        }
        container.update(facts, self.assignment);
        health.checks_mut().update(facts);
        if let Some(stop) = stop {
            return Phase::Stopping(stop);
        }
        if facts.never_started {
            return Phase::Created;
        }
        // A planned stop is no exit for the restart policy to judge.
        if attempts.fault() == Some(&faults::stopped_with_daemon()) {
            attempts.clear_fault();
            return Phase::Created;
        }
        self.adopt_exited(facts, container, attempts, health, cx)
    }

    /// Returns true for a job whose recorded container is missing, and so may have run.
    fn has_lost_attempt(&self) -> bool {
        let assignment = self.assignment;
        let may_have_run =
            assignment.is_job() && assignment.instance().status.container_id.is_some();
        may_have_run && assignment.is_wanted() && !self.before.has_ended()
    }

    /// Returns the stop that the container was in, or is due for.
    fn pending_stop(&self, facts: &ContainerFacts, cx: &Context<'_>) -> Option<GracefulStop> {
        let now = cx.now.mono;
        if self.before == InstanceState::Draining {
            Some(GracefulStop::resumed(AfterStop::Retire, now))
        } else if !self.assignment.is_wanted() {
            // It still takes requests, so it is adopted as ready, and its stop begins with a quiesce.
            let is_serving = facts.running && self.before.is_ready();
            if is_serving && !self.assignment.services_to_quiesce(cx.state).is_empty() {
                return None;
            }
            Some(GracefulStop::new(AfterStop::Retire, now))
        } else if cx.holds.has_stopped(facts) {
            Some(GracefulStop::resumed(AfterStop::Hold, now))
        } else {
            None
        }
    }

    /// Adopts a running container without restarting it.
    pub(super) fn adopt_running(
        &self,
        facts: &ContainerFacts,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
        cx: &mut Context<'_>,
    ) -> Phase {
        let now = cx.now.mono;
        let service = self.assignment.service();
        let was_healthy = match self.before {
            InstanceState::Running => Some(true),
            InstanceState::Degraded => Some(false),
            _ => None,
        };
        container.update(facts, self.assignment);
        health.restart(service, now, was_healthy);
        health.checks_mut().update(facts);
        health.checks_mut().set_paused(facts.paused, now);
        self.find_joined_hosts(facts, container, cx);

        let verdict = health.checks().verdict();
        let is_unhealthy = verdict == HealthStatus::Unhealthy && !self.assignment.is_job();
        match self.before {
            InstanceState::Running if is_unhealthy => {
                attempts.set_fault(health.checks().fault());
                Phase::Running(Running::Degraded { since: now, detail: None })
            }
            InstanceState::Running if !health.checks().awaits_engine() => {
                attempts.clear_fault();
                Phase::Running(Running::Ready { since: now })
            }
            InstanceState::Degraded if is_unhealthy => {
                Phase::Running(Running::Degraded { since: now, detail: None })
            }
            InstanceState::Degraded if verdict != HealthStatus::Undecided => {
                Running::become_ready(attempts, health, cx.now)
            }
            // The hooks may or may not have run. They are guaranteed to run at least once.
            InstanceState::Starting if !service.container.post_start.is_empty() => {
                Startup::run_hook(0, self.assignment, container, cx)
            }
            _ => Running::verify(now),
        }
    }

    /// Infers the hosts that a guest has joined under an earlier daemon.
    fn find_joined_hosts(
        &self,
        facts: &ContainerFacts,
        container: &mut TrackedContainer,
        cx: &Context<'_>,
    ) {
        if !container.joined().is_empty() {
            return;
        }
        let Ok((_, mut hosts)) = cx.namespaces.hosts(self.assignment, container) else { return };
        // If the host started after its guest, the guest is in stale namespaces. Recording the
        // earlier time makes this show up as a host restart.
        if let Some(own_start) = facts.started_at_ms {
            for host in &mut hosts {
                host.started_at_ms = host.started_at_ms.min(own_start);
            }
        }
        container.join(hosts);
    }

    /// Adopts a container that exited while the daemon or the engine was down.
    ///
    /// If the engine or the host has restarted since, the exit code says nothing: most programs exit
    /// with 0 when they are told to stop. Such an exit is no completion, and uses up an attempt only
    /// of a job.
    fn adopt_exited(
        &self,
        facts: &ContainerFacts,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        health: &HealthMonitor,
        cx: &Context<'_>,
    ) -> Phase {
        let Adoption { assignment, before, after_outage } = *self;
        let was_stopped = cx.engine.is_some_and(|engine| engine.has_stopped(facts));
        if was_stopped && assignment.is_job() {
            attempts.mark_end_unknown();
        } else if was_stopped || before == InstanceState::Lost {
            attempts.mark_signalled();
        }
        if before == InstanceState::Completed {
            return Phase::Completed;
        }
        let was_engine_down = after_outage || was_stopped;
        let is_revived = was_engine_down && attempts.was_exhausted_from_outside(assignment);
        if before == InstanceState::Failed && !is_revived {
            return Phase::Failed;
        }

        let code = facts.exit_code.unwrap_or_default();
        let exit = attempts.explain_exit(code, assignment, container, cx.now);
        // A restart of the daemon must not cut the back-off of a crash loop short.
        let is_looping = !was_engine_down && attempts.fault().is_some_and(faults::is_own_exit);
        let was_counted =
            after_outage && attempts.is_restart_due(before) && !assignment.has_one_attempt();
        let is_new_attempt = assignment.is_job() && !was_counted;
        if is_looping || is_new_attempt || !self.policy_restarts(code, attempts, health) {
            return attempts.exited(Ending::new(exit, health), assignment, cx);
        }
        attempts.excuse(exit);
        attempts.start_again(container)
    }

    fn policy_restarts(&self, code: i64, attempts: &Attempts, health: &HealthMonitor) -> bool {
        match self.assignment.service().restart.condition {
            RestartCondition::Any => true,
            RestartCondition::None => false,
            RestartCondition::OnFailure | RestartCondition::UnlessCompleted => {
                code != 0
                    || attempts.is_interrupted()
                    || attempts.is_restart_due(self.before)
                    || self.assignment.is_server(health.listening())
            }
        }
    }
}

/// Replaces `lost` by the state before it for a job. The loss of a node ends no process.
fn state_before_loss(assignment: &Assignment, state: InstanceState) -> InstanceState {
    if !assignment.is_job() || state != InstanceState::Lost {
        return state;
    }
    match assignment.instance().status.history.last() {
        Some(step) if step.to == InstanceState::Lost => step.from,
        _ => state,
    }
}
