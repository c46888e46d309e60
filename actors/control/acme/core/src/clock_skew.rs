//! Suspends requests to a CA whose clock differs from cluster time. With a wrong clock, valid
//! certificates could look expired and be reordered endlessly.

use super::core::AcmeCore;
use super::effect::{Call, Effect};
use super::in_flight::Subject;
use super::schedule;
use jaco_kit_core::Now;
use jaco_model::WallMs;
use jaco_model::command::AcmeChange;
use std::time::Duration;

/// Tolerance for latency and clock drift, in milliseconds.
const SKEW_MAX_MS: u64 = 600_000;
/// Interval between checks of a skewed clock.
const RECHECK_INTERVAL: Duration = Duration::from_mins(10);

/// Returns true if a CA's clock differs too much from cluster time.
pub fn is_skewed(cluster: WallMs, ca_time: WallMs) -> bool {
    cluster.0.abs_diff(ca_time.0) > SKEW_MAX_MS
}

impl AcmeCore {
    /// Returns true if clock skew against this CA is recorded or is being proposed.
    pub(super) fn has_clock_skew(&self, directory: &str) -> bool {
        let mut statuses = self.state.acme_directories.values();
        let mut in_flight = self.in_flight.iter();
        statuses.any(|status| status.directory == directory && status.clock.is_some())
            || in_flight.any(|(subject, entry)| {
                let change = entry.change();
                matches!(subject, Subject::Clock(at, _) if at == directory)
                    && matches!(change, Some(AcmeChange::Clock { suspicion: Some(_), .. }))
            })
    }

    /// Rechecks the skewed clocks that are due.
    pub(super) fn recheck_clocks(&mut self, now: Now) -> Vec<Effect> {
        let stored: Vec<_> = self.state.acme_directories.values().cloned().collect();
        let mut effects = Vec::new();
        for status in stored {
            let Some(suspicion) = status.clock else { continue };
            let at = schedule::after(suspicion.cluster, RECHECK_INTERVAL);
            if at > self.wall(now) {
                self.wake_by_wall(now, at);
                continue;
            }
            let directory = status.directory.clone();
            let subject = Subject::Clock(directory.clone(), status.contact.clone());
            if self.is_idle(now, &subject) {
                effects.push(self.start_call(now, subject, Call::Clock { directory }));
            }
        }
        effects
    }
}
