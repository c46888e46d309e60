//! Adopts existing containers after a restart of the daemon, after an engine outage, and at each
//! periodic observation.

use crate::ContainerFacts;
use crate::graceful_stop::{AfterStop, GracefulStop};
use crate::health::{Checks, HealthStatus};
use crate::lifecycle::Context;
use crate::plan;
use crate::restart_policy::exit_fault;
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
                self.adopt(facts, last.state, after_outage, cx)
            }
            (Phase::Ended { .. } | Phase::Backoff { .. }, Some(facts)) if facts.running => {
                self.adopt_running(facts, None, cx);
            }
            (
                Phase::Verifying { .. } | Phase::Ready { .. } | Phase::Degraded { .. },
                Some(facts),
            ) => {
                self.update_container(facts);
                if !facts.running {
                    let code = facts.exit_code.unwrap_or_default();
                    self.exited(code, cx.now, cx.settings);
                } else if self.confirm_disconnected() {
                    self.phase =
                        Phase::Stopping(GracefulStop::new(AfterStop::Recreate, cx.now.mono));
                }
            }
            // A create whose response was lost may have left a container behind.
            (_, Some(facts)) if self.is_before_create() => {
                if let Phase::Pulling { op, .. } = self.phase {
                    cx.ops.forget(op);
                }
                self.adopt(Some(facts), InstanceState::Pending, false, cx);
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
            self.phase = match before {
                InstanceState::Completed => Phase::Ended { completed: true },
                InstanceState::Failed => Phase::Ended { completed: false },
                _ => Phase::Idle,
            };
            return;
        };
        if before == InstanceState::Draining || !self.is_wanted() {
            self.update_container(facts);
            let resumed = before == InstanceState::Draining;
            let stop = if resumed { GracefulStop::resumed } else { GracefulStop::new };
            self.phase = Phase::Stopping(stop(AfterStop::Retire, cx.now.mono));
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
        if self.joined.is_empty()
            && let Ok((_, runs)) = cx.namespaces.hosts(self)
        {
            // If the host started after its guest, the guest is in stale namespaces. Recording the
            // earlier time makes this show up as a host restart.
            let mine = facts.started_at_ms;
            self.joined = runs.into_iter().map(|(id, at)| (id, at.min(mine.or(at)))).collect();
        }
        let verdict = self.checks.verdict();
        let unhealthy = verdict == HealthStatus::Unhealthy;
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
    fn adopt_exited(
        &mut self,
        facts: &ContainerFacts,
        before: InstanceState,
        after_outage: bool,
        cx: &mut Context<'_>,
    ) {
        let code = facts.exit_code.unwrap_or_default();
        match before {
            InstanceState::Completed => self.phase = Phase::Ended { completed: true },
            InstanceState::Failed => self.phase = Phase::Ended { completed: false },
            // A restart of the daemon must not cut the back-off of a crash loop short.
            _ if self.is_crash_looping() && !after_outage => self.exited(code, cx.now, cx.settings),
            _ if self.restarts_after(code) => {
                // It probably exited with the engine or the host, so restart without back-off.
                self.exit_code = Some(code);
                self.fault = Some(exit_fault(code, facts.oom_killed, self.restarts));
                self.phase = self.start_again();
            }
            _ => self.exited(code, cx.now, cx.settings),
        }
    }

    fn is_crash_looping(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::ContainerExited)
    }

    fn restarts_after(&self, code: i64) -> bool {
        match self.service.restart.condition {
            RestartCondition::Any | RestartCondition::UnlessCompleted => true,
            RestartCondition::OnFailure => code != 0,
            RestartCondition::None => false,
        }
    }
}
