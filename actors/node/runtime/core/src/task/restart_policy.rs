//! Restart policy: restart at once, restart after a back-off, or give up.

use crate::Settings;
use jaco_kit_core::{Backoff, Mono};
use jaco_model::entity::InstanceStatus;
use jaco_model::spec::{RestartCondition, RestartPolicy};
use jaco_model::{ErrorCode, Fault, InstanceId};
use std::time::Duration;

/// Lower bound for the restart policy's delay.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// The detail of a fault that [`interrupted`] sets.
pub(crate) const INTERRUPTED: &str = "interrupted";

/// Failure counters and back-offs of one instance.
#[derive(Clone, Debug)]
pub(crate) struct RestartState {
    /// Back-off between restarts.
    starts: Backoff,
    /// Back-off after a failed pull, create, stop or removal.
    pub(crate) engine_backoff: Backoff,
    /// Restarts since it was last ready for the policy's window.
    attempts: u32,
    /// The latest attempts that did not follow an exit of the process's own.
    refundable: u32,
    /// Failed starts of the current container.
    pub(crate) start_failures: u32,
}

/// Uptime after which a start counts as successful, as in Docker.
const STABLE_UPTIME: Duration = Duration::from_secs(10);

/// The restart policy's decision after an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestartDecision {
    /// Start it again after this long.
    RestartAfter(Duration),
    /// The process completed successfully and is not restarted.
    Completed,
    /// The process failed, and the policy forbids a restart.
    Failed,
    /// The policy's `max_attempts` was reached.
    Exhausted(u32),
}

impl RestartState {
    /// Starts without failures, or with the restart count from the replicated state if the replica
    /// was in back-off or is a job.
    pub(crate) fn new(
        id: &InstanceId,
        policy: &RestartPolicy,
        status: &InstanceStatus,
        is_job: bool,
        settings: &Settings,
        seed: u64,
    ) -> RestartState {
        let seed = instance_seed(seed, id);
        let (first, limit) = settings.retry;
        let delay = policy.delay.std().max(DELAY_MIN);
        let mut retries = RestartState {
            starts: Backoff::new(delay, limit.max(delay), seed),
            engine_backoff: Backoff::new(first, limit, seed.rotate_left(32)),
            attempts: 0,
            refundable: 0,
            start_failures: 0,
        };
        if is_job || status.fault.as_ref().is_some_and(is_own_exit) {
            retries.attempts = status.restarts;
            // Nine doublings reach the limit from the usual first delay.
            for _ in 0..status.restarts.min(9) {
                retries.starts.next_delay();
            }
        }
        retries
    }

    /// Decides what follows an exit. `ready` is how long the process was ready.
    pub(crate) fn after_exit(
        &mut self,
        policy: &RestartPolicy,
        succeeded: bool,
        ready: Duration,
        settings: &Settings,
    ) -> RestartDecision {
        if ready >= policy.window.std() && !ready.is_zero() {
            self.attempts = 0;
        }
        if ready >= settings.backoff_reset_after {
            self.starts.reset();
        }
        let should_restart = match policy.condition {
            RestartCondition::Any => true,
            RestartCondition::OnFailure | RestartCondition::UnlessCompleted => !succeeded,
            RestartCondition::None => false,
        };
        if !should_restart {
            return if succeeded { RestartDecision::Completed } else { RestartDecision::Failed };
        }
        if let Some(most) = policy.max_attempts.filter(|most| self.attempts >= *most) {
            return RestartDecision::Exhausted(most);
        }
        self.attempts += 1;
        // A first crash after a stable run is not a crash loop, so restart at once.
        let is_single = self.starts.failures() == 0
            && ready >= STABLE_UPTIME
            && policy.delay.std() <= settings.retry.0;
        let delay = self.starts.next_delay();
        RestartDecision::RestartAfter(if is_single { Duration::ZERO } else { delay })
    }

    /// Records the cause of the attempt that was just counted.
    pub(crate) fn record_cause(&mut self, fault: &Fault) {
        self.refundable = if is_own_exit(fault) { 0 } else { self.refundable.saturating_add(1) };
    }

    /// Takes back the attempts that the engine may have caused, once it turns out to have stopped.
    /// Until then, its signals look like a `docker kill`.
    pub(crate) fn refund(&mut self) {
        self.attempts = self.attempts.saturating_sub(std::mem::take(&mut self.refundable));
    }

    /// Returns the time to retry a failed engine operation, no sooner than `at_least` milliseconds
    /// from `now`.
    pub(crate) fn retry_at(&mut self, now: Mono, at_least: Option<u64>) -> Mono {
        let requested = Duration::from_millis(at_least.unwrap_or(0));
        now.plus(self.engine_backoff.next_delay().max(requested))
    }

    /// Resets all counters, for a restart by an operator.
    pub(crate) fn reset(&mut self) {
        self.starts.reset();
        self.engine_backoff.reset();
        self.attempts = 0;
        self.start_failures = 0;
    }
}

/// The fault for an exited process. Exit code 128 + n means signal n.
pub(crate) fn exit_fault(code: i64, oom_killed: bool, restarts: u32) -> Fault {
    let fault = Fault::new(ErrorCode::ContainerExited, format!("process ended with code {code}"))
        .with("exit_code", code)
        .with("oom_killed", oom_killed)
        .with("restart_count", restarts);
    match code {
        129..=192 => fault.with("signal", code - 128),
        _ => fault,
    }
}

/// Marks the fault of an exit as caused by a signal, or by the end of the engine or the host.
pub(crate) fn interrupted(fault: Fault) -> Fault {
    interrupted_by(fault, "when it was stopped by a signal, Docker or the host")
}

/// Marks the fault of an exit whose code proves nothing, and appends the reason to its message.
pub(crate) fn interrupted_by(fault: Fault, reason: &str) -> Fault {
    let message = format!("{} {reason}", fault.message);
    Fault { message, ..fault }.with(INTERRUPTED, true)
}

/// Returns true for the fault of a process that exited by itself.
pub(crate) fn is_own_exit(fault: &Fault) -> bool {
    fault.code == ErrorCode::ContainerExited && fault.detail(INTERRUPTED).is_none()
}

/// Derives a seed per instance with FNV-1a, so that replicas do not retry in lockstep.
fn instance_seed(seed: u64, id: &InstanceId) -> u64 {
    let start = seed ^ 0xcbf2_9ce4_8422_2325;
    let text = id.to_string();
    text.bytes().fold(start, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}
