//! [`SteadyClock`]: tells whether cluster time may be trusted to remove backups.
//!
//! After a start, cluster time is that of the last log entry, and then follows the hosts' clocks forward
//! without waiting for their votes. A host that boots with a wrong date would lose all its backups at once.

use jaco_kit_core::Mono;
use jaco_model::WallMs;
use std::time::Duration;

/// NTP and the cluster have corrected a wrong clock by then.
const STEADY_AFTER: Duration = Duration::from_hours(1);

/// Cluster time slews by less than this, and steps by more; in milliseconds.
const STEP_MIN_MS: u64 = 600_000;

/// A daemon's observations of cluster time.
#[derive(Debug, Default)]
pub struct SteadyClock {
    /// The last reading, and the time of the first one since a step.
    last: Option<(WallMs, Mono, Mono)>,
}

impl SteadyClock {
    /// Notes a reading. Returns true if the clock has run for an hour without a step.
    pub fn observe(&mut self, now: WallMs, mono: Mono) -> bool {
        let mut since = mono;
        if let Some((last, last_mono, steady_since)) = self.last {
            let expected = last.0.saturating_add(mono.0.saturating_sub(last_mono.0));
            if expected.abs_diff(now.0) <= STEP_MIN_MS {
                since = steady_since;
            }
        }
        self.last = Some((now, mono, since));
        mono.since(since) >= STEADY_AFTER
    }
}
