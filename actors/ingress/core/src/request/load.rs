//! Per-endpoint state shared by all worker threads: active requests, passive health checking
//! (outlier ejection) and slow start.

use jaco_kit_core::Mono;
use jaco_kit_core::mix::{fnv, mix};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Consecutive connect failures after which an endpoint is ejected.
const FAILURES: u32 = 3;
/// Duration of the first ejection. It doubles with each further failure.
const REST: u64 = 10;
const LONGEST_REST: u64 = 60;
/// Time until a new replica gets its full share of requests.
const RAMP: Duration = Duration::from_secs(5);

/// Load and health of one port of one replica.
#[derive(Debug)]
pub struct Load {
    /// Hash of the address. It is equal on all nodes, so they map clients to the same replicas.
    print: u64,
    since: Mono,
    running: AtomicU32,
    failures: AtomicU32,
    /// On the monotonic clock, in milliseconds.
    rests_until: AtomicU64,
}

impl Load {
    /// Creates the state of an endpoint whose slow start begins at `since`.
    pub fn new(address: Ipv4Addr, since: Mono) -> Load {
        Load {
            print: mix(fnv(address.octets(), 0)),
            since,
            running: AtomicU32::new(0),
            failures: AtomicU32::new(0),
            rests_until: AtomicU64::new(0),
        }
    }

    /// Counts a request until [`Load::end`]. Returns false if the limit is already reached.
    pub fn begin(&self, most: Option<u32>) -> bool {
        let Some(most) = most else {
            self.running.fetch_add(1, Relaxed);
            return true;
        };
        self.running.fetch_update(Relaxed, Relaxed, |n| (n < most).then(|| n + 1)).is_ok()
    }

    /// Ends a request counted by [`Load::begin`].
    pub fn end(&self) {
        self.running.fetch_sub(1, Relaxed);
    }

    /// Returns the number of active requests.
    pub fn running(&self) -> u32 {
        self.running.load(Relaxed)
    }

    /// Records a successful connect, which ends an ejection.
    pub fn connected(&self) {
        // Read first: a write would invalidate the cache line for the other threads.
        if self.failures.load(Relaxed) > 0 {
            self.failures.store(0, Relaxed);
            self.rests_until.store(0, Relaxed);
        }
    }

    /// Records a failed connect. The third in a row ejects the endpoint for 10 s, and each further
    /// failure doubles that, up to a minute.
    pub fn failed(&self, now: Mono) {
        let failures = self.failures.fetch_add(1, Relaxed).saturating_add(1);
        if let Some(over) = failures.checked_sub(FAILURES) {
            let rest = (REST << over.min(6)).min(LONGEST_REST);
            self.rests_until.store(now.plus(Duration::from_secs(rest)).0, Relaxed);
        }
    }

    pub fn rests(&self, now: Mono) -> bool {
        self.rests_until.load(Relaxed) > now.0
    }

    /// Returns true once slow start has ended.
    pub(super) fn is_warm(&self, now: Mono) -> bool {
        now.since(self.since) >= RAMP
    }

    /// Randomly skips the endpoint during slow start, so that its weight grows linearly from 10 %
    /// to 100 %.
    pub(super) fn is_spared(&self, now: Mono, random: u64) -> bool {
        let share = now.since(self.since).as_millis() * 1_000 / RAMP.as_millis();
        u128::from(mix(random ^ self.print) % 1_000) >= share.max(100)
    }

    /// Returns the rendezvous hashing weight for a client. The highest weight wins, so removing a
    /// replica moves only its own clients.
    pub(super) fn score(&self, affinity: u64) -> u64 {
        mix(self.print ^ affinity)
    }
}
