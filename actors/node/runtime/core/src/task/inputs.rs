//! Applies operation results and container events to an instance.

use crate::job::exit_code_of_failed_start;
use crate::lifecycle::{Context, engine_fault};
use crate::operations::Subject;
use crate::task::health::checks::Checks;
use crate::task::phase::stopping::AfterStop;
use crate::task::restart_policy::{RestartDecision, exit_fault, interrupted, interrupted_by};
use crate::task::{Container, Phase, Task};
use crate::{ContainerFacts, Effect, EngineEvent, EngineFault, ExecOutcome, Health, PullFault};
use jaco_kit_core::{Now, OpId};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::time::Duration;

/// Exit code assumed when the real one is unknown: 128 + SIGKILL.
const UNKNOWN_EXIT_CODE: i64 = 137;
const INPUT_CUT: &str = "after it lost its client, so its input may have been cut";
const END_UNKNOWN: &str =
    "while Docker or the host was down, so it is not known whether it finished";

impl Task {
    pub(crate) fn pulled(&mut self, op: OpId, result: Result<(), PullFault>, cx: &mut Context<'_>) {
        if !matches!(self.phase, Phase::Pulling { op: of, .. } if of == op) {
            return;
        }
        self.phase = match result {
            Ok(()) => {
                self.clear_fault(&[ErrorCode::ImagePullFailed]);
                Phase::Preparing
            }
            Err(fault) => self.pull_failed(&fault, cx.now),
        };
    }

    pub(crate) fn created(
        &mut self,
        op: OpId,
        result: Result<(String, Vec<String>), EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let mounted = match &self.phase {
            Phase::Creating { op: of, volumes } if *of == op => volumes.clone(),
            _ => return,
        };
        self.phase = match result {
            Ok((id, volumes)) => {
                self.has_anonymous_volumes = !volumes.is_empty();
                cx.resources.add_anonymous(&self.service_key(), volumes);
                self.container = Some(Container { id, volumes: mounted, ..Container::default() });
                self.retries.start_failures = 0;
                self.clear_fault(&[
                    ErrorCode::DockerError,
                    ErrorCode::SubnetPoolExhausted,
                    ErrorCode::NetworkBlockFull,
                    ErrorCode::VolumeWaiting,
                ]);
                Phase::Created
            }
            Err(fault) if fault.is_address_conflict() => {
                // A foreign container has the address. Retry at once with another.
                self.give_up_addresses(cx);
                Phase::Preparing
            }
            Err(fault) => {
                // A network or volume may have been removed by hand.
                cx.resources.invalidate(self.resource_names().iter());
                let fault = self.with_volume_name(fault, cx.state);
                self.create_failed(&fault, cx)
            }
        };
    }

    fn give_up_addresses(&mut self, cx: &mut Context<'_>) {
        let addresses = std::mem::take(&mut self.reserved_addresses);
        cx.addresses.quarantine(cx.now.mono, addresses.into_iter());
    }

    /// Handles the result of a start, stop or removal.
    pub(crate) fn finished(
        &mut self,
        op: OpId,
        result: Result<(), EngineFault>,
        cx: &mut Context<'_>,
    ) {
        match self.phase.clone() {
            Phase::Starting { op: of } if of == op => {
                self.phase = match result {
                    Ok(()) => self.started(cx),
                    Err(fault) => self.start_failed(&fault, cx),
                };
            }
            Phase::Stopping(stop) => self.stop_finished(stop, op, result, cx),
            _ => {}
        }
    }

    fn started(&mut self, cx: &mut Context<'_>) -> Phase {
        self.in_place_done = self.instance.in_place;
        self.retries.engine_backoff.reset();
        (self.is_signalled, self.is_end_unknown) = (false, false);
        self.retries.start_failures = 0;
        self.clear_fault(&[ErrorCode::DockerError, ErrorCode::VolumeWaiting]);
        self.checks = Checks::start(&self.service, cx.now.mono, None);
        let Some(container) = self.container.as_mut() else { return Phase::Idle };
        container.running = true;
        container.oom_killed = false;
        (container.started_at_ms, container.finished_at) = (None, None);
        // The `die` event can overtake the response to the start. Hooks cannot run in that case.
        if container.ended.is_some() { self.inspect(cx) } else { self.post_start(0, cx) }
    }

    /// Runs the hook at `index`, or inspects the container if no hook is left.
    pub(crate) fn post_start(&mut self, index: usize, cx: &mut Context<'_>) -> Phase {
        let hook = self.service.container.post_start.get(index).cloned();
        let (Some(hook), Some(container)) = (hook, self.container.as_ref()) else {
            return self.inspect(cx);
        };
        let container = container.id.clone();
        let op = cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Exec {
            op,
            container,
            hook,
            timeout: self.service.start_limit,
        });
        Phase::PostStart { op, index }
    }

    fn start_failed(&mut self, fault: &EngineFault, cx: &mut Context<'_>) -> Phase {
        if fault.is_address_conflict() && !self.reserved_addresses.is_empty() {
            // Addresses are fixed at creation, so changing them takes a new container.
            self.give_up_addresses(cx);
            return Phase::stop(AfterStop::Recreate, cx.now);
        }
        if fault.op == EngineFault::NOT_PRIMARY {
            // A create is repeated until the primary is there, and uses up no attempt.
            self.fault = Some(engine_fault(fault));
            return Phase::stop(AfterStop::Recreate, cx.now);
        }
        if fault.op == EngineFault::CONNECT && self.is_job {
            // The process may have started, and may even have ended.
            return Phase::Inspecting { op: None, at: self.retries.retry_at(cx.now.mono, None) };
        }
        if fault.op == EngineFault::CONNECT {
            // The engine is at fault, so this is neither an attempt nor a restart.
            self.restarts = self.restarts.saturating_sub(1);
            self.fault = Some(engine_fault(fault));
            return Phase::Backoff { until: self.retries.retry_at(cx.now.mono, None) };
        }
        self.retries.start_failures += 1;
        if self.is_job {
            self.exit_code = exit_code_of_failed_start(&fault.reason).map(i64::from);
        }
        match self.decide_restart(UNKNOWN_EXIT_CODE, Duration::ZERO, engine_fault(fault), cx) {
            RestartDecision::RestartAfter(wait) => Phase::Backoff { until: cx.now.mono.plus(wait) },
            RestartDecision::Completed
            | RestartDecision::Failed
            | RestartDecision::Exhausted(_) => Phase::Ended { completed: false },
        }
    }

    /// Handles the result of a hook.
    pub(crate) fn executed(
        &mut self,
        op: OpId,
        result: Result<ExecOutcome, EngineFault>,
        cx: &mut Context<'_>,
    ) {
        match self.phase.clone() {
            Phase::PostStart { op: of, index } if of == op => {
                self.phase = match result {
                    Ok(outcome) if outcome.exit_code == 0 => self.post_start(index + 1, cx),
                    Ok(outcome) => {
                        let fault = Fault::new(ErrorCode::HookFailed, "a post_start hook failed")
                            .with("hook", "post_start")
                            .with("exit_code", outcome.exit_code);
                        self.fail(fault, cx)
                    }
                    Err(error) => {
                        let fault = Fault::new(ErrorCode::HookFailed, error.reason)
                            .with("hook", "post_start");
                        self.fail(fault, cx)
                    }
                };
            }
            Phase::Stopping(stop) => self.pre_stop_executed(stop, op, cx),
            _ => {}
        }
    }

    pub(crate) fn inspected(
        &mut self,
        op: OpId,
        result: Result<Option<ContainerFacts>, EngineFault>,
        cx: &mut Context<'_>,
    ) {
        match self.phase.clone() {
            Phase::Inspecting { op: Some(of), at } if of == op => match result {
                Ok(Some(facts)) if facts.never_started && self.is_job => {
                    self.phase = Phase::Created;
                }
                Ok(Some(facts)) => {
                    self.update_container(&facts);
                    self.phase = Phase::Verifying { since: cx.now.mono };
                    if !facts.running {
                        self.exited(facts.exit_code.unwrap_or(UNKNOWN_EXIT_CODE), cx);
                    }
                }
                Ok(None) => self.container_removed(cx),
                Err(_) => self.phase = Phase::Inspecting { op: None, at },
            },
            Phase::Verifying { .. } => self.checks_inspected(op, result.ok().flatten().as_ref()),
            Phase::Degraded { since, detail: Some(of) } if of == op => {
                self.phase = Phase::Degraded { since, detail: None };
                if let Ok(Some(facts)) = result
                    && matches!(facts.health, Health::Unhealthy | Health::Suspended)
                {
                    self.checks.set_docker_health(
                        facts.health,
                        Some((&facts.health_output, facts.failing_streak)),
                    );
                    self.fault = Some(self.checks.fault());
                }
            }
            _ => {}
        }
    }

    pub(crate) fn probed(&mut self, op: OpId, result: Result<(), String>, now: Now) {
        let passed = result.is_ok();
        if self.checks.probed(op, result) && passed {
            self.mark_healthy(now);
        }
    }

    pub(crate) fn handle_event(&mut self, event: &EngineEvent, cx: &mut Context<'_>) {
        match event {
            EngineEvent::Died { exit_code } => self.died(*exit_code, cx),
            EngineEvent::OutOfMemory => {
                self.container.iter_mut().for_each(|container| container.oom_killed = true);
            }
            EngineEvent::Signalled => self.is_signalled = true,
            EngineEvent::Paused(is_paused) => self.checks.set_paused(*is_paused, cx.now.mono),
            EngineEvent::Health(health) => {
                self.checks.set_docker_health(*health, None);
                if *health == Health::Healthy {
                    self.mark_healthy(cx.now);
                }
            }
            EngineEvent::Started if self.is_unstarted_job() => self.phase = self.inspect(cx),
            // The event can arrive after a short job has ended.
            EngineEvent::Started if self.is_job => {}
            EngineEvent::Started => {
                // The container was started externally, for example by `docker start`.
                if matches!(self.phase, Phase::Backoff { .. } | Phase::Ended { .. }) {
                    self.is_signalled = false;
                    self.checks = Checks::start(&self.service, cx.now.mono, None);
                    self.phase = self.inspect(cx);
                }
            }
            EngineEvent::Destroyed => self.container_removed(cx),
        }
    }

    fn died(&mut self, code: i64, cx: &mut Context<'_>) {
        if self.is_job {
            // A short job ends before its first inspection.
            self.started_at.get_or_insert(WallMs(cx.now.wall.0));
        }
        match self.phase {
            Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Verifying { .. }
            | Phase::Ready { .. }
            | Phase::Degraded { .. } => self.exited(code, cx),
            Phase::Starting { .. } => {
                self.container.iter_mut().for_each(|container| container.ended = Some(code));
            }
            Phase::Stopping(_) => {
                self.exit_code = Some(code);
                self.container.iter_mut().for_each(|container| container.running = false);
            }
            Phase::Unseen { .. }
            | Phase::Idle
            | Phase::Pulling { .. }
            | Phase::Waiting { .. }
            | Phase::Preparing
            | Phase::Creating { .. }
            | Phase::Created
            | Phase::Backoff { .. }
            | Phase::Ended { .. }
            | Phase::Gone => {}
        }
    }

    /// Handles an exit that this core did not request.
    pub(crate) fn exited(&mut self, code: i64, cx: &Context<'_>) {
        let ready = match self.phase {
            // A long attempt of a job counts like a short one.
            Phase::Ready { since } if !self.is_job => cx.now.mono.since(since),
            _ => Duration::ZERO,
        };
        let oom_killed = self.container.as_ref().is_some_and(|c| c.oom_killed);
        self.container.iter_mut().for_each(|container| container.running = false);
        self.exit_code = Some(code);
        let fault = exit_fault(code, oom_killed, self.restarts);
        let is_cut = cx.cut_inputs.contains(self.id());
        // A command exits with 0 also after a part of its input.
        self.is_signalled |= is_cut;
        let fault = match self.is_signalled {
            true if is_cut => interrupted_by(fault, INPUT_CUT),
            true if self.is_end_unknown => interrupted_by(fault, END_UNKNOWN),
            true => interrupted(fault),
            false => fault,
        };
        self.phase = match self.decide_restart(code, ready, fault, cx) {
            RestartDecision::RestartAfter(wait) => Phase::Backoff { until: cx.now.mono.plus(wait) },
            RestartDecision::Completed => Phase::Ended { completed: true },
            RestartDecision::Failed | RestartDecision::Exhausted(_) => {
                Phase::Ended { completed: false }
            }
        };
    }

    /// Handles the end of a process whose container is gone.
    pub(crate) fn exited_unseen(&mut self, cx: &Context<'_>) {
        self.is_signalled |= self.is_job;
        self.exited(self.exit_code.unwrap_or(UNKNOWN_EXIT_CODE), cx);
    }

    /// Handles the removal of the container.
    pub(crate) fn container_removed(&mut self, cx: &mut Context<'_>) {
        if matches!(self.phase, Phase::Unseen { .. }) {
            return;
        }
        self.forget_container();
        match self.phase {
            Phase::Created
            | Phase::Starting { .. }
            | Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Verifying { .. }
            | Phase::Ready { .. }
            | Phase::Degraded { .. } => {
                // Back off, to avoid a tight loop with a tool that keeps removing the container.
                self.exited_unseen(cx);
            }
            Phase::Unseen { .. }
            | Phase::Idle
            | Phase::Pulling { .. }
            | Phase::Waiting { .. }
            | Phase::Preparing
            | Phase::Creating { .. }
            | Phase::Backoff { .. }
            | Phase::Ended { .. }
            | Phase::Stopping(_)
            | Phase::Gone => {}
        }
    }
}
