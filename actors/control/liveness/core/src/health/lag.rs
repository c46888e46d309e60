//! Measures the time for which a node has applied nothing although there are entries to apply.

use super::GAP_MAX;
use jaco_kit_core::Mono;
use std::time::Duration;

/// The standstill of one node. Any progress ends it, however far behind the node is.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The highest index so far. A daemon that restarts and replays its log makes no progress.
    reached: u64,
    /// The time of the last observation, if the node was behind then.
    behind_at: Option<Mono>,
    standstill: Duration,
}

impl Lag {
    /// Records that the node has applied the log up to `applied`, and another up to `newest`.
    pub(super) fn observe(&mut self, now: Mono, applied: u64, newest: u64) {
        let is_behind = applied < newest;
        if applied > self.reached || !is_behind {
            self.standstill = Duration::ZERO;
        } else if let Some(last) = self.behind_at {
            self.standstill += now.since(last).min(GAP_MAX);
        }
        self.reached = self.reached.max(applied);
        self.behind_at = is_behind.then_some(now);
    }

    pub(super) fn is_behind(&self) -> bool {
        self.behind_at.is_some()
    }

    pub(super) fn standstill(&self) -> Duration {
        self.standstill
    }
}
