//! Schedules the inspections that find a failing healthcheck of which no event tells: one that has
//! never passed, or not since a hold.

use super::checks::Checks;
use jaco_kit_core::{Mono, OpId};
use std::time::Duration;

/// Delay of the first inspection that fetches the results of Docker's healthcheck; later delays
/// double. The engine sends no event before `retries` checks have failed, and no output with it.
const FIRST_INSPECTION_AFTER: Duration = Duration::from_secs(3);

/// The schedule of the inspections of a container whose healthcheck has not passed yet.
#[derive(Debug, Default)]
pub(super) struct Inspections {
    op: Option<OpId>,
    next_at: Option<Mono>,
    /// The engine's `unhealthy` event has caused an inspection.
    has_handled_event: bool,
}

impl Inspections {
    /// Schedules the next inspection of a process that started at `since`, if one is needed.
    /// Returns true if its time has come.
    pub(super) fn is_due(&mut self, checks: &Checks, since: Mono, now: Mono) -> bool {
        let is_unhealthy = checks.is_docker_unhealthy();
        let is_needed = is_unhealthy || checks.awaits_engine();
        if self.op.is_some() || !is_needed {
            self.next_at = None;
            return false;
        }
        if is_unhealthy && !self.has_handled_event {
            self.has_handled_event = true;
            self.next_at = Some(now);
        }
        let delay = now.since(since).max(FIRST_INSPECTION_AFTER);
        now >= *self.next_at.get_or_insert(now.plus(delay))
    }

    /// Like [`Inspections::is_due`], for a process that was ready. A pause leaves the container
    /// `unhealthy` in the engine, which therefore sends no event when its check does fail.
    pub(super) fn is_due_after_hold(&mut self, checks: &Checks, now: Mono) -> bool {
        if self.op.is_some() || !checks.is_unconfirmed_since_hold() {
            self.next_at = None;
            return false;
        }
        now >= *self.next_at.get_or_insert(now.plus(checks.healthcheck_interval()))
    }

    pub(super) fn sent(&mut self, op: OpId) {
        self.op = Some(op);
        self.next_at = None;
    }

    /// Returns false if `op` is not the inspection in flight.
    pub(super) fn complete(&mut self, op: OpId) -> bool {
        self.op.take_if(|awaited| *awaited == op).is_some()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.next_at
    }
}
