//! [`ProbeState`]: the schedule and the results of one native probe.

use crate::Effect;
use crate::operations::Operations;
use jaco_kit_core::{Mono, OpId};
use jaco_model::InstanceId;
use jaco_model::spec::{Probe, ProbeCheck};
use std::time::Duration;

const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The failures that any start may have, as with Docker's default for `retries`.
const START_FAILURES: u32 = 3;

/// The interval at which probes run.
#[derive(Clone, Copy, Debug)]
pub(in crate::task) enum Pace {
    /// The `start_interval`, until the process is ready for the first time.
    Starting,
    Steady,
}

/// The container that is checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target<'a> {
    pub(super) instance: &'a InstanceId,
    /// The engine's id.
    pub(super) container: &'a str,
    pub(super) address: &'a str,
}

/// The consequence of a probe's failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The container gets no traffic.
    Readiness,
    /// It is also restarted.
    Liveness,
}

/// Schedule and results of one probe.
#[derive(Debug)]
pub(super) struct ProbeState {
    probe: Probe,
    purpose: Purpose,
    op: Option<OpId>,
    next_at: Mono,
    passes: u32,
    failures: u32,
    /// True while it passes; `None` until it has passed once.
    verdict: Option<bool>,
    last_error: String,
}

impl ProbeState {
    pub(super) fn new(
        probe: Probe,
        purpose: Purpose,
        first_at: Mono,
        verdict: Option<bool>,
    ) -> ProbeState {
        ProbeState {
            purpose,
            op: None,
            next_at: first_at,
            passes: 0,
            failures: if verdict == Some(false) { probe.failure_threshold } else { 0 },
            verdict,
            last_error: String::new(),
            probe,
        }
    }

    pub(super) fn run_if_due(
        &mut self,
        now: Mono,
        pace: Pace,
        target: Target<'_>,
        ops: &mut Operations,
    ) {
        if self.deadline().is_none_or(|at| now < at) {
            return;
        }
        let interval = match pace {
            Pace::Starting => self.probe.start_interval,
            Pace::Steady => self.probe.interval,
        };
        self.next_at = now.plus(interval.std().max(INTERVAL_MIN));
        self.op = Some(ops.issue_for(target.instance, |op| Effect::Probe {
            op,
            instance: target.instance.clone(),
            address: target.address.to_owned(),
            check: self.probe.check.clone(),
            timeout: self.probe.timeout,
            container: target.container.to_owned(),
        }));
    }

    /// Makes the next run due at `latest`, unless it is due earlier.
    pub(super) fn run_by(&mut self, latest: Mono) {
        self.next_at = self.next_at.min(latest);
    }

    pub(super) fn awaits(&self, op: OpId) -> bool {
        self.op == Some(op)
    }

    /// Drops the result of the run in flight.
    pub(super) fn discard(&mut self) {
        self.op = None;
    }

    pub(super) fn passed(&mut self) {
        self.op = None;
        self.failures = 0;
        self.passes = self.passes.saturating_add(1);
        if self.passes >= self.probe.success_threshold {
            self.verdict = Some(true);
        }
    }

    pub(super) fn failed(&mut self, error: String) {
        self.op = None;
        self.last_error = error;
        self.passes = 0;
        self.failures = self.failures.saturating_add(1);
        // Before the first success only the start limit ends the wait.
        if self.verdict.is_some() && self.failures >= self.probe.failure_threshold {
            self.verdict = Some(false);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.op.is_some() { None } else { Some(self.next_at) }
    }

    pub(super) fn needs_engine(&self) -> bool {
        matches!(self.probe.check, ProbeCheck::Exec { .. })
    }

    pub(super) fn is_passing(&self) -> bool {
        self.verdict == Some(true)
    }

    pub(super) fn is_failing(&self) -> bool {
        self.verdict == Some(false)
    }

    pub(super) fn is_failing_liveness(&self) -> bool {
        self.purpose == Purpose::Liveness && self.is_failing()
    }

    pub(super) fn has_failed_twice_over(&self) -> bool {
        self.failures >= self.probe.failure_threshold.saturating_mul(2)
    }

    /// Returns true if it has failed more than the start of a process that is `age` old explains.
    pub(super) fn fails_at_start(&self, age: Duration) -> bool {
        let probe = &self.probe;
        let enough = probe.failure_threshold.max(START_FAILURES);
        let allowed = probe.start_period.std() + probe.interval.std().saturating_mul(enough);
        self.failures >= enough && age >= allowed
    }

    pub(super) fn failure_threshold(&self) -> u32 {
        self.probe.failure_threshold
    }

    /// The last error of a probe that does not pass and has failed.
    pub(super) fn error(&self) -> Option<&str> {
        if self.is_passing() || self.failures == 0 { None } else { Some(&self.last_error) }
    }
}
