//! Per-endpoint state shared by all worker threads: active requests, passive health checking
//! (outlier ejection) and slow start.

use jaco_kit_core::Mono;
use jaco_kit_core::hash::{fnv, mix};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Consecutive connect failures after which an endpoint is ejected.
const FAILURES_TO_EJECT: u32 = 3;
/// Duration of the first ejection. It doubles with each further failure.
const BASE_EJECTION_SECS: u64 = 10;
const MAX_EJECTION_SECS: u64 = 60;
/// Time until a new replica gets its full share of requests.
const SLOW_START: Duration = Duration::from_secs(5);

/// Load and health of one port of one replica.
#[derive(Debug)]
pub struct EndpointState {
    /// Hash of the address. It is equal on all nodes, so they map clients to the same replicas.
    address_hash: u64,
    since: Mono,
    running: AtomicU32,
    failures: AtomicU32,
    /// On the monotonic clock, in milliseconds.
    ejected_until: AtomicU64,
}

impl EndpointState {
    /// Creates the state of an endpoint whose slow start begins at `since`.
    pub fn new(address: Ipv4Addr, since: Mono) -> EndpointState {
        EndpointState {
            address_hash: mix(fnv(address.octets(), 0)),
            since,
            running: AtomicU32::new(0),
            failures: AtomicU32::new(0),
            ejected_until: AtomicU64::new(0),
        }
    }

    /// Counts a request until [`EndpointState::end`]. Returns false if the limit is reached.
    pub fn begin(&self, max: Option<u32>) -> bool {
        let Some(max) = max else {
            self.running.fetch_add(1, Relaxed);
            return true;
        };
        self.running.try_update(Relaxed, Relaxed, |n| (n < max).then(|| n + 1)).is_ok()
    }

    /// Ends a request counted by [`EndpointState::begin`].
    pub fn end(&self) {
        self.running.fetch_sub(1, Relaxed);
    }

    /// Returns the number of active requests.
    pub fn running(&self) -> u32 {
        self.running.load(Relaxed)
    }

    /// Records a successful connect, which ends an ejection.
    pub fn record_connect_success(&self) {
        // Read first: a write would invalidate the cache line for the other threads.
        if self.failures.load(Relaxed) > 0 {
            self.failures.store(0, Relaxed);
            self.ejected_until.store(0, Relaxed);
        }
    }

    /// Records a failed connect. The third in a row ejects the endpoint for 10 s, and each further
    /// failure doubles that, up to a minute.
    pub fn record_connect_failure(&self, now: Mono) {
        let failures = self.failures.fetch_add(1, Relaxed).saturating_add(1);
        if let Some(over) = failures.checked_sub(FAILURES_TO_EJECT) {
            let secs = (BASE_EJECTION_SECS << over.min(6)).min(MAX_EJECTION_SECS);
            self.ejected_until.store(now.plus(Duration::from_secs(secs)).0, Relaxed);
        }
    }

    pub fn is_ejected(&self, now: Mono) -> bool {
        self.ejected_until.load(Relaxed) > now.0
    }

    /// Returns true once slow start has ended.
    pub(super) fn is_warm(&self, now: Mono) -> bool {
        now.since(self.since) >= SLOW_START
    }

    /// Randomly skips the endpoint during slow start, so that its weight grows linearly from 10 %
    /// to 100 %.
    pub(super) fn is_skipped_by_slow_start(&self, now: Mono, random: u64) -> bool {
        let share = now.since(self.since).as_millis() * 1_000 / SLOW_START.as_millis();
        u128::from(mix(random ^ self.address_hash) % 1_000) >= share.max(100)
    }

    /// Returns the rendezvous hashing weight for a client. The highest weight wins, so removing a
    /// replica moves only its own clients.
    pub(super) fn score(&self, affinity: u64) -> u64 {
        mix(self.address_hash ^ affinity)
    }
}
