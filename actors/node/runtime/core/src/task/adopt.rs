//! Adopts existing containers after a restart of the daemon, after an engine outage, and at each
//! periodic observation.

use crate::ContainerFacts;
use crate::lifecycle::Context;
use crate::plan;
use crate::task::health::checks::{Checks, HealthStatus};
use crate::task::phase::stopping::{AfterStop, GracefulStop};
use crate::task::restart_policy::{INTERRUPTED, exit_fault, interrupted, is_own_exit};
use crate::task::{Phase, Task};
use jaco_model::entity::InstanceState;
use jaco_model::spec::RestartCondition;
use jaco_model::{ErrorCode, InstanceId};

impl Task {
    /// Returns true if the container has this instance's id and spec hash.
    pub(crate) fn owns(&self, facts: &ContainerFacts) -> bool {
        facts.instance.as_ref() == Some::<&InstanceId>(self.id())
            && facts.spec_hash == self.instance.spec_hash
    }

    /// Reconciles the task with its container in an observation of the engine.
    pub(crate) fn observed(&mut self, facts: Option<&ContainerFacts>, cx: &mut Context<'_>) {
        match (self.phase.clone(), facts) {
            (Phase::Unseen { last, after_outage }, facts) => {
                self.adopt(facts, self.state_before_loss(last.state), after_outage, cx)
            }
            (Phase::Ended { .. } | Phase::Backoff { .. }, Some(facts)) if facts.running => {
                self.adopt_running(facts, None, cx);
            }
            (
                Phase::Verifying { .. } | Phase::Ready { .. } | Phase::Degraded { .. },
                Some(facts),
            ) => {
                self.update_container(facts);
                self.checks.set_paused(facts.paused, cx.now.mono);
                if !facts.running {
                    self.exited(facts.exit_code.unwrap_or_default(), cx);
                } else if !self.is_job && self.confirm_disconnected() {
                    self.phase = Phase::stop(AfterStop::Recreate, cx.now);
                }
            }
            // A create whose response was lost may have left a container behind.
            (_, Some(facts)) if self.is_before_create() => {
                if let Phase::Pulling { op, .. } = self.phase {
                    cx.ops.forget(op);
                }
                self.adopt(Some(facts), InstanceState::Pending, false, cx);
            }
            (_, Some(facts)) if self.is_unstarted_job() && !facts.never_started => {
                self.phase = self.inspect(cx);
            }
            (_, Some(_)) => {}
            (Phase::Ended { .. } | Phase::Backoff { .. } | Phase::Stopping(_), None) => {
                self.forget_container()
            }
            (_, None) => self.container_removed(cx),
        }
    }

    /// Returns true if the container lacked one of its networks in two consecutive observations.
    /// The engine does not reconnect it.
    fn confirm_disconnected(&mut self) -> bool {
        let Some(container) = &self.container else { return false };
        let mut attached = plan::attached(&self.service.container);
        let lacks_one = attached.any(|key| !container.addresses.contains_key(key));
        std::mem::replace(&mut self.is_disconnected, lacks_one) && lacks_one
    }

    /// Adopts the container, if there is one. `before` is the last reported state. `after_outage`
    /// is true if this core tracked the container before the engine went down.
    fn adopt(
        &mut self,
        facts: Option<&ContainerFacts>,
        before: InstanceState,
        after_outage: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(facts) = facts else {
            self.forget_container();
            self.phase = Phase::without_container(before);
            let may_have_run = self.is_job && self.instance.status.container_id.is_some();
            if may_have_run && self.is_wanted() && !before.has_ended() {
                self.exited_unseen(cx);
            }
            return;
        };
        if before == InstanceState::Draining || !self.is_wanted() {
            self.update_container(facts);
            let resumed = before == InstanceState::Draining;
            let stop = if resumed { GracefulStop::resumed } else { GracefulStop::new };
            self.phase = Phase::Stopping(stop(AfterStop::Retire, cx.now.mono));
        } else if cx.holds.has_stopped(facts) {
            self.update_container(facts);
            self.phase = Phase::Stopping(GracefulStop::resumed(AfterStop::Hold, cx.now.mono));
        } else if facts.running {
            self.adopt_running(facts, Some(before), cx);
        } else if facts.never_started {
            self.update_container(facts);
            self.phase = Phase::Created;
        } else {
            self.update_container(facts);
            self.adopt_exited(facts, before, after_outage, cx);
        }
    }

    /// Adopts a running container without restarting it.
    fn adopt_running(
        &mut self,
        facts: &ContainerFacts,
        before: Option<InstanceState>,
        cx: &mut Context<'_>,
    ) {
        let now = cx.now.mono;
        let known = match before {
            Some(InstanceState::Running) => Some(true),
            Some(InstanceState::Degraded) => Some(false),
            _ => None,
        };
        self.checks = Checks::start(&self.service, now, known);
        self.update_container(facts);
        self.checks.set_paused(facts.paused, now);
        if self.joined.is_empty()
            && let Ok((_, runs)) = cx.namespaces.hosts(self)
        {
            // If the host started after its guest, the guest is in stale namespaces. Recording the
            // earlier time makes this show up as a host restart.
            let mine = facts.started_at_ms;
            self.joined = runs.into_iter().map(|(id, at)| (id, at.min(mine.or(at)))).collect();
        }
        let verdict = self.checks.verdict();
        let unhealthy = verdict == HealthStatus::Unhealthy && !self.is_job;
        self.phase = match before {
            Some(InstanceState::Running) if unhealthy => {
                self.fault = Some(self.checks.fault());
                Phase::Degraded { since: now, detail: None }
            }
            Some(InstanceState::Running) if !self.checks.awaits_engine() => {
                self.fault = None;
                Phase::Ready { since: now }
            }
            Some(InstanceState::Degraded) if unhealthy => {
                Phase::Degraded { since: now, detail: None }
            }
            Some(InstanceState::Degraded) if verdict != HealthStatus::Undecided => {
                self.mark_ready(cx.now)
            }
            // The hooks may or may not have run. They are guaranteed to run at least once.
            Some(InstanceState::Starting) if !self.service.container.post_start.is_empty() => {
                self.post_start(0, cx)
            }
            _ => Phase::Verifying { since: now },
        };
    }

    /// Adopts a container that exited while the daemon or the engine was down.
    ///
    /// If the engine or the host has restarted since, the exit code says nothing: most programs exit
    /// with 0 when they are told to stop. Such an exit is no completion, and uses up an attempt only
    /// of a job.
    fn adopt_exited(
        &mut self,
        facts: &ContainerFacts,
        before: InstanceState,
        after_outage: bool,
        cx: &mut Context<'_>,
    ) {
        let code = facts.exit_code.unwrap_or_default();
        let condition = self.service.restart.condition;
        let was_stopped = cx.engine.is_some_and(|engine| engine.has_stopped(facts));
        self.is_end_unknown |= self.is_job && was_stopped && !self.is_signalled;
        self.is_signalled |= was_stopped || before == InstanceState::Lost;
        let is_unfinished =
            code != 0 || self.is_signalled || self.is_server() || self.is_restart_due(before);
        let restarts = condition == RestartCondition::Any
            || (condition != RestartCondition::None && is_unfinished);
        let is_revived = (after_outage || was_stopped) && self.was_exhausted_from_outside();
        let is_looping =
            self.fault.as_ref().is_some_and(is_own_exit) && !after_outage && !was_stopped;
        let is_counted = after_outage && self.is_restart_due(before) && !self.has_one_attempt();
        match before {
            InstanceState::Completed => self.phase = Phase::Ended { completed: true },
            InstanceState::Failed if !is_revived => self.phase = Phase::Ended { completed: false },
            // A restart of the daemon must not cut the back-off of a crash loop short.
            _ if is_looping || !restarts => self.exited(code, cx),
            _ if self.is_job && !is_counted => self.exited(code, cx),
            _ => {
                let fault = exit_fault(code, facts.oom_killed, self.restarts);
                self.exit_code = Some(code);
                self.fault = Some(if self.is_signalled { interrupted(fault) } else { fault });
                self.phase = self.start_again();
            }
        }
    }

    /// Returns true if the instance has or declares a port. A server is not expected to complete.
    pub(crate) fn is_server(&self) -> bool {
        let has_port = !self.listening.is_empty()
            || !self.service.ports.is_empty()
            || self.routed_ports().next().is_some();
        has_port && !self.is_job
    }

    /// Returns true if the last exit was handled, and the instance waited for its next start.
    pub(crate) fn is_restart_due(&self, state: InstanceState) -> bool {
        self.fault.as_ref().is_some_and(|fault| match fault.code {
            ErrorCode::QuorumLost => true,
            // The engine's outage hides whether the process has ended by itself.
            ErrorCode::DockerError => false,
            _ => state == InstanceState::Pending,
        })
    }

    /// Returns true if the last attempt ended with a signal or an error of the engine. The instance
    /// gets another attempt if the engine turns out to have stopped.
    pub(crate) fn was_exhausted_from_outside(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| {
            fault.code == ErrorCode::RestartExhausted
                && !self.is_job
                && (fault.detail(INTERRUPTED).is_some() || fault.detail("op").is_some())
        })
    }
}
