//! Detects stalls of this process from late timers. A process that was stopped or starved must not
//! blame its peers, whose replies may have arrived in time.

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
    /// Records by how much a deadline was missed. Returns true if that counts as a stall.
    pub(crate) fn record(
        &mut self,
        now: Mono,
        deadline: Option<Mono>,
        settings: &Settings,
    ) -> bool {
        let late = deadline.map_or(Duration::ZERO, |deadline| now.since(deadline));
        if late > Duration::ZERO && late >= self.worst(now, settings) {
            self.worst = Some((late, now));
        }
        let too_late = late > settings.late_after;
        if too_late {
            self.late = Some(now);
        }
        too_late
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
