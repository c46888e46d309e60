//! Counters of a published port, for metrics.

use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of one listener since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortCounts<N = u64> {
    /// Connections or sessions that reached a replica.
    pub connections: N,
    /// Connections or sessions that are open.
    pub active: N,
    /// Bytes from clients.
    pub received: N,
    /// Bytes to clients.
    pub sent: N,
    /// Connections or datagrams dropped because no replica was reachable.
    pub no_upstream: N,
    /// Connections or sessions rejected by a limit.
    pub refused: N,
}

/// The live counters, which threads share.
pub(super) type Counters = PortCounts<AtomicU64>;

impl Counters {
    pub(super) fn counts(&self) -> PortCounts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PortCounts {
            connections: read(&self.connections),
            active: read(&self.active),
            received: read(&self.received),
            sent: read(&self.sent),
            no_upstream: read(&self.no_upstream),
            refused: read(&self.refused),
        }
    }
}

pub(super) fn add(counter: &AtomicU64, by: usize) {
    counter.fetch_add(by as u64, Ordering::Relaxed);
}
