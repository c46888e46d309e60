//! [`Budget`]: lets the pauses of a group take a thirtieth of the time, all purposes together.
//!
//! Each purpose gets what the others have left over in the last ten minutes, and at least half. So two
//! that both want more end up with half each, as in max-min fairness. No backup can therefore starve a
//! standby or the reverse, and a long nightly pause at most doubles their intervals for ten minutes.

use super::PausePurpose;
use jaco_kit_core::Mono;
use jaco_standby::{InjectedBug, is_injected};
use std::time::Duration;

/// The time for which a pause counts. It is the interval of two purposes whose pauses both reach the
/// default `max_pause`.
const WINDOW: Duration = Duration::from_mins(10);

/// The pauses of one window. With this share, a pause of a third of a second, much of which Docker
/// needs by itself, costs a standby no more data than the shortest one (ADR 0110).
const ALLOWANCE: Duration = Duration::from_secs(WINDOW.as_secs() / 30);

/// The holds that have ended within the window.
#[derive(Debug, Default)]
pub(super) struct Budget(Vec<Charge>);

#[derive(Debug)]
struct Charge {
    purpose: PausePurpose,
    length: Duration,
    ended_at: Mono,
}

/// A part of the time that captures may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    per_window: Duration,
}

impl Budget {
    pub(super) fn charge(&mut self, purpose: PausePurpose, length: Duration, now: Mono) {
        self.0.retain(|charge| charge.counts_at(now));
        self.0.push(Charge { purpose, length, ended_at: now });
    }

    pub(super) fn share(&self, purpose: PausePurpose, now: Mono) -> Share {
        let others =
            self.0.iter().filter(|charge| charge.purpose != purpose && charge.counts_at(now));
        let spent: Duration = others.map(|charge| charge.length).sum();
        Share { per_window: ALLOWANCE - spent.min(ALLOWANCE / 2) }
    }
}

impl Charge {
    fn counts_at(&self, now: Mono) -> bool {
        now.since(self.ended_at) < WINDOW
    }
}

impl Share {
    /// The share of a purpose that has the budget to itself.
    pub const WHOLE: Share = Share { per_window: ALLOWANCE };

    /// A hundredth, for a capture that costs the services more than a pause, or that achieves nothing.
    pub const COSTLY: Share = Share { per_window: Duration::from_secs(WINDOW.as_secs() / 100) };

    /// Returns the interval at which captures of this length take the share.
    pub fn interval_for(self, length: Duration) -> Duration {
        if is_injected(InjectedBug::UnlimitedPauses) {
            return Duration::ZERO;
        }
        let millis = length.as_millis() * WINDOW.as_millis() / self.per_window.as_millis();
        Duration::from_millis(millis.try_into().unwrap_or(u64::MAX))
    }
}
