//! [`Attempts`]: the reason why an instance does not run, and the consequence of each failure.

use super::health::HealthMonitor;
use super::phase::{AfterStop, Phase, Provisioning};
use super::restart_policy::{RestartDecision, RestartState};
use super::{Assignment, TrackedContainer, faults};
use crate::context::Context;
use crate::job::exit_code_of_failed_start;
use crate::{EngineFault, PullFault, Settings};
use jaco_kit_core::{Mono, Now};
use jaco_model::entity::InstanceState;
use jaco_model::exit::Exit;
use jaco_model::spec::RestartCondition;
use jaco_model::{ErrorCode, Fault};
use jaco_queries::missing_volume_fault_of;
use std::time::Duration;

/// Exit code assumed when the real one is unknown: 128 + SIGKILL.
pub(super) const UNKNOWN_EXIT_CODE: i64 = Exit::KILLED;

/// The record of the attempts to run one instance.
#[derive(Debug)]
pub(super) struct Attempts {
    retries: RestartState,
    /// The current or most recent reason for not running.
    fault: Option<Fault>,
    /// The failed hooks and the kill of the stop that has ended the latest process.
    unclean_stop: Option<Fault>,
    restarts: u32,
    exit_code: Option<i64>,
    /// The number of the last restart by an operator that was carried out.
    in_place_done: u64,
    interruption: Interruption,
    /// A restart for failed checks is in progress, which counts against the restart budget.
    is_health_restart: bool,
}

/// The outside influence on the end of the latest process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interruption {
    None,
    /// It was told to stop, so its exit code proves nothing.
    Signalled,
    /// A job has ended while the engine or the host was down, by itself or not.
    EndUnknown,
}

/// The end of a process that the core did not request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    process: Exit,
    was_listening: bool,
    /// The time for which the process was ready.
    pub(super) ready_for: Duration,
}

impl Ending {
    pub(super) fn new(process: Exit, health: &HealthMonitor) -> Ending {
        Ending { process, was_listening: !health.listening().is_empty(), ready_for: Duration::ZERO }
    }
}

/// The record.
impl Attempts {
    pub(super) fn new(assignment: &Assignment, settings: &Settings, seed: u64) -> Attempts {
        let reported = &assignment.instance().status;
        Attempts {
            retries: RestartState::new(assignment, settings, seed),
            fault: reported.fault.clone(),
            unclean_stop: None,
            restarts: reported.restarts,
            exit_code: reported.exit_code,
            in_place_done: reported.in_place_done,
            interruption: Interruption::None,
            is_health_restart: false,
        }
    }

    pub(super) fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }

    pub(super) fn unclean_stop(&self) -> Option<&Fault> {
        self.unclean_stop.as_ref()
    }

    pub(super) fn restarts(&self) -> u32 {
        self.restarts
    }

    pub(super) fn exit_code(&self) -> Option<i64> {
        self.exit_code
    }

    pub(super) fn in_place_done(&self) -> u64 {
        self.in_place_done
    }

    pub(super) fn is_health_restart(&self) -> bool {
        self.is_health_restart
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interruption != Interruption::None
    }

    /// Returns true if another container owns the data.
    pub(super) fn is_data_in_use(&self) -> bool {
        self.fault().is_some_and(|fault| fault.code == ErrorCode::InUse)
    }

    /// Returns true if an operator's in-place restart is pending.
    pub(super) fn is_restart_requested(&self, assignment: &Assignment) -> bool {
        assignment.instance().in_place > self.in_place_done
    }

    /// Returns true if the last exit was handled, and the instance waited for its next start.
    pub(super) fn is_restart_due(&self, state: InstanceState) -> bool {
        self.fault().is_some_and(|fault| match fault.code {
            ErrorCode::QuorumLost => true,
            // The engine's outage hides whether the process has ended by itself.
            ErrorCode::DockerError => false,
            _ => state == InstanceState::Pending,
        })
    }

    /// Returns true if the last attempt ended with a signal or an error of the engine. The instance
    /// gets another attempt if the engine turns out to have stopped.
    pub(super) fn was_exhausted_from_outside(&self, assignment: &Assignment) -> bool {
        let Some(fault) = self.fault() else { return false };
        fault.code == ErrorCode::RestartExhausted
            && !assignment.is_job()
            && (fault.is_interrupted() || fault.engine_operation().is_some())
    }

    pub(super) fn set_fault(&mut self, fault: Fault) {
        self.fault = Some(fault);
    }

    pub(super) fn clear_fault(&mut self) {
        self.fault = None;
    }

    /// Clears the fault if it has one of these codes.
    pub(super) fn clear_fault_of(&mut self, codes: &[ErrorCode]) {
        self.fault.take_if(|fault| codes.contains(&fault.code));
    }

    pub(super) fn record_exit_code(&mut self, code: i64) {
        self.exit_code = Some(code);
    }

    /// Adds a fault to those of the stop that is in progress.
    pub(super) fn record_unclean_stop(&mut self, mut fault: Fault) {
        if let Some(earlier) = &self.unclean_stop {
            fault.message = format!("{}; {}", earlier.message, fault.message);
        }
        self.unclean_stop = Some(fault);
    }

    pub(super) fn mark_signalled(&mut self) {
        if !self.is_interrupted() {
            self.interruption = Interruption::Signalled;
        }
    }

    pub(super) fn mark_end_unknown(&mut self) {
        if !self.is_interrupted() {
            self.interruption = Interruption::EndUnknown;
        }
    }

    pub(super) fn forget_interruption(&mut self) {
        self.interruption = Interruption::None;
    }

    /// Takes back the attempts that the engine may have caused, once it turns out to have stopped.
    pub(super) fn refund(&mut self) {
        self.retries.refund();
    }
}

/// Successes, which clear what the earlier failures have left.
impl Attempts {
    pub(super) fn created(&mut self) {
        self.retries.forget_failed_starts();
        self.clear_fault_of(&[
            ErrorCode::DockerError,
            ErrorCode::SubnetPoolExhausted,
            ErrorCode::NetworkBlockFull,
            ErrorCode::VolumeWaiting,
        ]);
    }

    pub(super) fn started(&mut self, assignment: &Assignment) {
        self.in_place_done = assignment.instance().in_place;
        self.unclean_stop = None;
        self.retries.reset_engine_backoff();
        self.retries.forget_failed_starts();
        self.forget_interruption();
        self.clear_fault_of(&[ErrorCode::DockerError, ErrorCode::VolumeWaiting]);
    }

    pub(super) fn became_ready(&mut self) {
        self.fault = None;
        self.is_health_restart = false;
    }

    pub(super) fn stopped(&mut self) {
        self.retries.reset_engine_backoff();
    }
}

/// Failures and restarts.
impl Attempts {
    /// Returns the time at which a failed operation of the engine is repeated.
    pub(super) fn retry_at(&mut self, now: Mono) -> Mono {
        self.retries.retry_at(now, None)
    }

    pub(super) fn pull_failed(
        &mut self,
        failure: &PullFault,
        assignment: &Assignment,
        now: Now,
    ) -> Phase {
        let until = self.retries.retry_at(now.mono, failure.retry_after_ms);
        let message = format!("cannot pull: {}", failure.message);
        let fault = Fault::new(ErrorCode::ImagePullFailed, message)
            .with_image(&assignment.instance().image.reference)
            .with_pull_reason(failure.reason)
            .with("attempt", self.retries.engine_failures());
        self.set_fault(faults::with_retry(fault, now, until.since(now.mono)));
        Phase::Provisioning(Provisioning::Waiting { until })
    }

    /// Backs off after a failure to create a network, volume or container. Gives up if the error is
    /// permanent.
    pub(super) fn create_failed(
        &mut self,
        failure: &EngineFault,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Phase {
        let fault = if failure.op == EngineFault::MISSING_VOLUME {
            missing_volume_fault_of(cx.state, assignment.instance(), &failure.reason)
        } else {
            faults::engine_fault(failure)
        };
        if !failure.retry {
            self.set_fault(fault);
            return Phase::Failed;
        }
        let until = self.retry_at(cx.now.mono);
        self.set_fault(faults::with_retry(fault, cx.now, until.since(cx.now.mono)));
        Phase::Provisioning(Provisioning::Waiting { until })
    }

    /// Backs off after a start that the engine did not answer, which is neither an attempt nor a
    /// restart.
    pub(super) fn start_unanswered(&mut self, failure: &EngineFault, now: Mono) -> Phase {
        self.restarts = self.restarts.saturating_sub(1);
        self.set_fault(faults::engine_fault(failure));
        Phase::Backoff { until: self.retry_at(now) }
    }

    pub(super) fn start_rejected(
        &mut self,
        failure: &EngineFault,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Phase {
        self.retries.count_failed_start();
        if assignment.is_job() {
            self.exit_code = exit_code_of_failed_start(&failure.reason).map(i64::from);
        }
        match self.count_failure(faults::engine_fault(failure), assignment, cx) {
            Some(wait) => Phase::Backoff { until: cx.now.mono.plus(wait) },
            None => Phase::Failed,
        }
    }

    /// Stops a running container that has failed. The restart policy decides what follows.
    pub(super) fn fail(
        &mut self,
        fault: Fault,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Phase {
        match self.count_failure(fault, assignment, cx) {
            Some(wait) => Phase::stop(AfterStop::Restart(wait), cx.now),
            None => Phase::stop(AfterStop::End, cx.now),
        }
    }

    /// Like [`Attempts::fail`], for a container whose checks have failed for too long.
    pub(super) fn fail_checks(
        &mut self,
        fault: Fault,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Phase {
        self.is_health_restart = true;
        self.fail(fault, assignment, cx)
    }

    pub(super) fn exited(
        &mut self,
        ending: Ending,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Phase {
        let exit = ending.process;
        self.exit_code = Some(exit.code);
        // A command exits with 0 also after a part of its input.
        let is_input_cut = cx.clients.is_input_cut(assignment);
        if is_input_cut {
            self.mark_signalled();
        }
        let fault = faults::exited(exit, self.restarts);
        let fault = match self.interruption {
            Interruption::None => fault,
            _ if is_input_cut => faults::interrupted(fault, faults::INPUT_CUT),
            Interruption::EndUnknown => faults::interrupted(fault, faults::END_UNKNOWN),
            Interruption::Signalled => faults::interrupted(fault, faults::SIGNALLED),
        };

        // A server exits with 0 when it is signalled, even by a host shutdown that the engine does
        // not see. That must not count as completion.
        let policy = &assignment.service().restart;
        let is_stopped_server = policy.condition == RestartCondition::UnlessCompleted
            && !assignment.is_job()
            && ending.was_listening;
        let succeeded = exit.code == 0 && !self.is_interrupted() && !is_stopped_server;
        let decision = self.retries.after_exit(policy, succeeded, ending.ready_for, cx.settings);
        self.record_decision(decision, fault, cx.now);
        match decision {
            RestartDecision::RestartAfter(wait) => Phase::Backoff { until: cx.now.mono.plus(wait) },
            RestartDecision::Completed => Phase::Completed,
            RestartDecision::Failed | RestartDecision::Exhausted(_) => Phase::Failed,
        }
    }

    /// Returns the exit code to assume for a process whose container is gone.
    pub(super) fn assume_exit(&mut self, assignment: &Assignment) -> i64 {
        if assignment.is_job() {
            self.mark_signalled();
        }
        self.exit_code.unwrap_or(UNKNOWN_EXIT_CODE)
    }

    /// Explains an exit with `code` of the container's process.
    pub(super) fn explain_exit(
        &self,
        code: i64,
        assignment: &Assignment,
        container: &TrackedContainer,
        now: Now,
    ) -> Exit {
        container.memory_kills().explain(code, self.is_interrupted(), assignment, now.mono)
    }

    /// Names the cause of the last exit, if only its SIGKILL was known so far.
    pub(super) fn amend_kill(&mut self, exit: Exit) {
        self.fault = self.fault.take().map(|fault| faults::amend_kill(fault, exit));
    }

    /// Records an exit that uses up no attempt.
    pub(super) fn excuse(&mut self, exit: Exit) {
        self.exit_code = Some(exit.code);
        let mut fault = faults::exited(exit, self.restarts);
        if self.is_interrupted() {
            fault = faults::interrupted(fault, faults::SIGNALLED);
        }
        self.set_fault(fault);
    }

    /// Returns the phase that follows a back-off, once that is over.
    pub(super) fn end_backoff(
        &mut self,
        until: Mono,
        container: &TrackedContainer,
        now: Now,
    ) -> Option<Phase> {
        if now.mono < until {
            return None;
        }
        // Recreate a container that failed to start twice: a network or volume that it refers to
        // may be gone.
        if self.retries.failed_starts() >= 2 && container.exists() {
            self.restarts = self.restarts.saturating_add(1);
            return Some(Phase::stop(AfterStop::Recreate, now));
        }
        Some(self.start_again(container))
    }

    pub(super) fn restart_on_request(
        &mut self,
        assignment: &Assignment,
        container: &TrackedContainer,
        now: Now,
    ) -> Phase {
        // Mark the request as done first, so that a failed start gets the usual back-off.
        self.in_place_done = assignment.instance().in_place;
        self.retries.reset();
        self.fault = None;
        self.is_health_restart = false;
        if container.is_running() {
            return Phase::stop(AfterStop::Restart(Duration::ZERO), now);
        }
        self.start_again(container)
    }

    /// Restarts the container, or creates one if it is gone.
    pub(super) fn start_again(&mut self, container: &TrackedContainer) -> Phase {
        self.restarts = self.restarts.saturating_add(1);
        if container.exists() { Phase::Created } else { Phase::IDLE }
    }

    /// Counts a failed attempt. Returns the delay of the next one, if the policy allows one.
    fn count_failure(
        &mut self,
        fault: Fault,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Option<Duration> {
        let policy = &assignment.service().restart;
        let decision = self.retries.after_exit(policy, false, Duration::ZERO, cx.settings);
        self.record_decision(decision, fault, cx.now);
        match decision {
            RestartDecision::RestartAfter(wait) => Some(wait),
            RestartDecision::Completed
            | RestartDecision::Failed
            | RestartDecision::Exhausted(_) => None,
        }
    }

    fn record_decision(&mut self, decision: RestartDecision, fault: Fault, now: Now) {
        self.fault = match decision {
            RestartDecision::RestartAfter(wait) => {
                self.retries.record_cause(&fault);
                Some(faults::with_retry(fault, now, wait))
            }
            RestartDecision::Completed => None,
            RestartDecision::Failed => Some(fault),
            RestartDecision::Exhausted(most) => Some(faults::exhausted(fault, most)),
        };
    }
}
