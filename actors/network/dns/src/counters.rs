//! Counters and upstream status of the responder, for status pages and metrics.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

/// A snapshot of the counters, cumulative since the responder started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts<N = u64> {
    /// Queries answered from the zones.
    pub answered: N,
    /// Queries for external names.
    pub forwarded: N,
    /// Forwarded queries that were answered from the cache.
    pub from_cache: N,
    /// Forwarded queries that were answered with `SERVFAIL`.
    pub failed: N,
    /// Failed queries that were not sent upstream because too many were in flight.
    pub overloaded: N,
    /// Messages that were not queries or did not come from a local container.
    pub ignored: N,
    /// Queries dropped by the per-container rate limit.
    pub rate_limited: N,
    /// TCP connections closed by the per-container limit.
    pub connections_refused: N,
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

/// The live counters, which threads share.
pub(crate) type Counters = Counts<AtomicU64>;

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
