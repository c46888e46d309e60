//! Counters and upstream status of the responder, for status pages and metrics.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

/// A snapshot of the counters, cumulative since the responder started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Queries answered from the zones.
    pub answered: u64,
    /// Queries for external names.
    pub forwarded: u64,
    /// Forwarded queries that were answered from the cache.
    pub from_cache: u64,
    /// Forwarded queries that were answered with `SERVFAIL`.
    pub failed: u64,
    /// Failed queries that were not sent upstream because too many were in flight.
    pub overloaded: u64,
    /// Messages that were not queries or did not come from a local container.
    pub ignored: u64,
    /// Queries dropped by the per-container rate limit.
    pub rate_limited: u64,
    /// TCP connections closed by the per-container limit.
    pub connections_refused: u64,
}

/// The status of one upstream resolver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpstreamView {
    pub address: SocketAddr,
    /// The last query to this resolver failed.
    pub is_failing: bool,
    /// The resolver forwards queries back to this responder and is therefore not used.
    pub is_loop: bool,
}

/// The atomic counters behind [`Counts`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) answered: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) from_cache: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) overloaded: AtomicU64,
    pub(crate) ignored: AtomicU64,
    pub(crate) rate_limited: AtomicU64,
    pub(crate) connections_refused: AtomicU64,
}

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Counters {
    pub(crate) fn counts(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            answered: read(&self.answered),
            forwarded: read(&self.forwarded),
            from_cache: read(&self.from_cache),
            failed: read(&self.failed),
            overloaded: read(&self.overloaded),
            ignored: read(&self.ignored),
            rate_limited: read(&self.rate_limited),
            connections_refused: read(&self.connections_refused),
        }
    }
}
