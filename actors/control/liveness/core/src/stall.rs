//! Detects stalls of this process from late timers. What has stopped or starved it may also hold
//! up its peers, so they get more time before they are declared down.

use crate::Settings;
use jaco_kit_core::Mono;
use std::time::Duration;

/// The recent delays of this node's timer.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    worst: Option<(Duration, Mono)>,
    late: Option<Mono>,
}

impl StallDetector {
    /// Records by how much a deadline was missed.
    pub(crate) fn record(&mut self, now: Mono, deadline: Option<Mono>, settings: &Settings) {
        let late = deadline.map_or(Duration::ZERO, |deadline| now.since(deadline));
        if late > Duration::ZERO && late >= self.worst(now, settings) {
            self.worst = Some((late, now));
        }
        if late > settings.late_after {
            self.late = Some(now);
        }
    }

    /// Returns true if there was a stall within `impaired_for`.
    pub(crate) fn is_recent(&self, now: Mono, settings: &Settings) -> bool {
        self.late.is_some_and(|at| now.since(at) <= settings.impaired_for)
    }

    /// Returns the largest recent timer delay.
    pub(crate) fn worst(&self, now: Mono, settings: &Settings) -> Duration {
        let recent = self.worst.filter(|(_, at)| now.since(*at) <= settings.impaired_for);
        recent.map_or(Duration::ZERO, |(worst, _)| worst)
    }
}
