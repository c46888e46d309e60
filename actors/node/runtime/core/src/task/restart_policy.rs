//! Restart policy: restart at once, restart after a back-off, or give up.

use super::Assignment;
use super::faults::is_own_exit;
use crate::Settings;
use jaco_kit_core::{Backoff, Mono};
use jaco_model::spec::{RestartCondition, RestartPolicy};
use jaco_model::{Fault, InstanceId};
use std::time::Duration;

/// Lower bound for the restart policy's delay.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// Failure counters and back-offs of one instance.
#[derive(Clone, Debug)]
pub(super) struct RestartState {
    /// Back-off between restarts.
    starts: Backoff,
    /// Back-off after a failed pull, create, stop or removal.
    engine_backoff: Backoff,
    /// Restarts since it was last ready for the policy's window.
    attempts: u32,
    /// The latest attempts that did not follow an exit of the process's own.
    refundable: u32,
    /// Failed starts of the current container.
    failed_starts: u32,
}

/// Uptime after which a start counts as successful, as in Docker.
const STABLE_UPTIME: Duration = Duration::from_secs(10);

/// The restart policy's decision after an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestartDecision {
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
    pub(super) fn new(assignment: &Assignment, settings: &Settings, seed: u64) -> RestartState {
        let status = &assignment.instance().status;
        let seed = instance_seed(seed, assignment.id());
        let (first, limit) = settings.retry;
        let delay = assignment.service().restart.delay.std().max(DELAY_MIN);
        let mut retries = RestartState {
            starts: Backoff::new(delay, limit.max(delay), seed),
            engine_backoff: Backoff::new(first, limit, seed.rotate_left(32)),
            attempts: 0,
            refundable: 0,
            failed_starts: 0,
        };
        if assignment.is_job() || status.fault.as_ref().is_some_and(is_own_exit) {
            retries.attempts = status.restarts;
            // Nine doublings reach the limit from the usual first delay.
            for _ in 0..status.restarts.min(9) {
                retries.starts.next_delay();
            }
        }
        retries
    }

    /// Decides what follows an exit. `ready` is how long the process was ready.
    pub(super) fn after_exit(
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
        if let Some(most) = policy.max_attempts
            && self.attempts >= most
        {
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
    pub(super) fn record_cause(&mut self, fault: &Fault) {
        self.refundable = if is_own_exit(fault) { 0 } else { self.refundable.saturating_add(1) };
    }

    /// Takes back the attempts that the engine may have caused, once it turns out to have stopped.
    /// Until then, its signals look like a `docker kill`.
    pub(super) fn refund(&mut self) {
        self.attempts = self.attempts.saturating_sub(std::mem::take(&mut self.refundable));
    }

    /// Returns the time to retry a failed engine operation, no sooner than `at_least` milliseconds
    /// from `now`.
    pub(super) fn retry_at(&mut self, now: Mono, at_least: Option<u64>) -> Mono {
        let requested = Duration::from_millis(at_least.unwrap_or(0));
        now.plus(self.engine_backoff.next_delay().max(requested))
    }

    /// The number of failed engine operations in a row.
    pub(super) fn engine_failures(&self) -> u32 {
        self.engine_backoff.failures()
    }

    pub(super) fn reset_engine_backoff(&mut self) {
        self.engine_backoff.reset();
    }

    pub(super) fn failed_starts(&self) -> u32 {
        self.failed_starts
    }

    pub(super) fn count_failed_start(&mut self) {
        self.failed_starts += 1;
    }

    pub(super) fn forget_failed_starts(&mut self) {
        self.failed_starts = 0;
    }

    /// Resets all counters, for a restart by an operator.
    pub(super) fn reset(&mut self) {
        self.starts.reset();
        self.engine_backoff.reset();
        self.attempts = 0;
        self.failed_starts = 0;
    }
}

/// Derives a seed per instance with FNV-1a, so that replicas do not retry in lockstep.
fn instance_seed(seed: u64, id: &InstanceId) -> u64 {
    let start = seed ^ 0xcbf2_9ce4_8422_2325;
    let text = id.to_string();
    text.bytes().fold(start, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}
