//! Detects stalls of this process from late timers. What has stopped or starved it may also hold
//! up its peers, so they get more time before they are declared down.

use crate::Settings;
use jaco_kit_core::Mono;

/// The last time that this node's timer was late.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    late: Option<Mono>,
}

impl StallDetector {
    /// Records a stall if `deadline` was missed by more than `late_after`.
    pub(crate) fn record(&mut self, now: Mono, deadline: Option<Mono>, settings: &Settings) {
        if deadline.is_some_and(|deadline| now.since(deadline) > settings.late_after) {
            self.late = Some(now);
        }
    }

    /// Returns true if there was a stall within `impaired_for`.
    pub(crate) fn is_recent(&self, now: Mono, settings: &Settings) -> bool {
        self.late.is_some_and(|at| now.since(at) <= settings.impaired_for)
    }
}
