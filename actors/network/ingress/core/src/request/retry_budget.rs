//! Retry budget of a route, which keeps retries from multiplying the load on a failing service.

use jaco_kit_core::Mono;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Length of the sliding window.
const WINDOW_SECS: usize = 10;
const REQUESTS_PER_RETRY: u64 = 5;
/// Retries per second that are allowed regardless of the request count.
const MIN_RETRIES_PER_SECOND: u64 = 3;

const COUNT_BITS: u32 = 20;
const COUNT: u64 = (1 << COUNT_BITS) - 1;

/// Lock-free counts of requests and retries. Each second is packed into one `u64`: 24 bits of
/// timestamp, 20 of requests and 20 of retries.
#[derive(Debug, Default)]
pub struct RetryBudget([AtomicU64; WINDOW_SECS]);

impl RetryBudget {
    /// Counts a request.
    pub fn record_request(&self, now: Mono) {
        self.count(now, |requests, retries| Some((requests + 1, retries)));
    }

    /// Takes one retry from the budget and returns true if one was left. The budget is a fifth of
    /// the requests of the last ten seconds, but at least three per second.
    pub fn try_withdraw(&self, now: Mono) -> bool {
        let current = second(now);
        let (requests, retries) = self.0.iter().map(|slot| slot.load(Relaxed)).fold(
            (0, 0),
            |(requests, retries), slot| {
                if recent(slot, current) {
                    (requests + ((slot >> COUNT_BITS) & COUNT), retries + (slot & COUNT))
                } else {
                    (requests, retries)
                }
            },
        );
        let is_within = (retries + 1) * REQUESTS_PER_RETRY <= requests;
        self.count(now, |requests, retries| {
            (is_within || retries < MIN_RETRIES_PER_SECOND).then_some((requests, retries + 1))
        })
    }

    fn count(&self, now: Mono, change: impl Fn(u64, u64) -> Option<(u64, u64)>) -> bool {
        let current = second(now);
        let slot = &self.0[usize::try_from(current).unwrap_or_default() % WINDOW_SECS];
        let changed = slot.try_update(Relaxed, Relaxed, |before| {
            // Slots are reused, so counts with another timestamp are stale.
            let is_now = before >> (2 * COUNT_BITS) == current;
            let counts = if is_now { before & ((1 << (2 * COUNT_BITS)) - 1) } else { 0 };
            let (requests, retries) = change(counts >> COUNT_BITS, counts & COUNT)?;
            let counts = (requests.min(COUNT) << COUNT_BITS) | retries.min(COUNT);
            Some((current << (2 * COUNT_BITS)) | counts)
        });
        changed.is_ok()
    }
}

/// Returns the 24-bit timestamp in seconds, which wraps after 194 days.
fn second(now: Mono) -> u64 {
    (now.0 / 1000) & ((1 << (64 - 2 * COUNT_BITS)) - 1)
}

fn recent(slot: u64, current: u64) -> bool {
    let then = slot >> (2 * COUNT_BITS);
    then <= current && current - then < WINDOW_SECS as u64
}
