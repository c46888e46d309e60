//! Proxy-wide event counters for status pages and metrics.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};

/// A snapshot of the counters, cumulative since startup unless they are gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts<N = u64> {
    /// Connections accepted.
    pub connections: N,
    /// Requests started.
    pub requests: N,
    /// Local replies with status 400 or above.
    pub refused: N,
    /// Attempts after the first.
    pub retries: N,
    /// TLS handshakes that failed.
    pub handshakes_failed: N,
    /// Connections of a load balancer that did not begin with a PROXY header.
    pub no_proxy_header: N,
    /// Connections rejected by a per-client limit.
    pub over_client_limit: N,
    /// HTTP/2 connections closed for frame floods.
    pub floods: N,
    /// Connections that are open.
    pub open: N,
    /// Requests in flight.
    pub active: N,
    /// Routing table updates.
    pub swaps: N,
}

/// The live counters, which threads share.
pub(crate) type Counters = Counts<AtomicU64>;

pub(crate) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn decrement(counter: &AtomicU64) {
    counter.fetch_sub(1, Ordering::Relaxed);
}

/// Counts of rejected requests by reason. Only the first use of a reason takes the write lock.
#[derive(Debug, Default)]
pub(crate) struct Rejections(RwLock<BTreeMap<&'static str, AtomicU64>>);

impl Rejections {
    pub(crate) fn count(&self, reason: &'static str) {
        if let Some(counter) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(reason) {
            return increment(counter);
        }
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        increment(all.entry(reason).or_default());
    }

    pub(crate) fn read(&self) -> BTreeMap<String, u64> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.iter()
            .map(|(reason, counter)| ((*reason).to_owned(), counter.load(Ordering::Relaxed)))
            .collect()
    }
}

impl Counters {
    pub(crate) fn counts(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            connections: read(&self.connections),
            requests: read(&self.requests),
            refused: read(&self.refused),
            retries: read(&self.retries),
            handshakes_failed: read(&self.handshakes_failed),
            no_proxy_header: read(&self.no_proxy_header),
            over_client_limit: read(&self.over_client_limit),
            floods: read(&self.floods),
            open: read(&self.open),
            active: read(&self.active),
            swaps: read(&self.swaps),
        }
    }
}
