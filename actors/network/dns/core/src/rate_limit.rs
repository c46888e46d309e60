//! Per-container limits on the query rate, forwarded queries and TCP connections.

use crate::zones::Zones;
use jaco_kit_core::Mono;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Sustained query rate per container. One token per millisecond keeps the arithmetic exact.
const PER_SECOND: u64 = 1_000;
/// Capacity of a token bucket.
const BURST: u64 = 2 * PER_SECOND;
/// Maximum forwarded queries in flight per container.
pub const FORWARDS_PER_SOURCE: usize = 256;
/// Maximum forwarded queries in flight per node.
pub const FORWARDS_PER_NODE: usize = 4_096;
/// Maximum TCP connections per container.
pub const CONNECTIONS_PER_SOURCE: usize = 32;

/// Token-bucket rate limiter with one bucket per local container address.
#[derive(Debug, Default)]
pub struct RateLimiter {
    buckets: BTreeMap<Ipv4Addr, Bucket>,
}

#[derive(Debug)]
struct Bucket {
    tokens: u64,
    filled_at: Mono,
}

impl RateLimiter {
    /// Takes a token for one query. Returns false if `source` exceeds its rate.
    pub fn admit(&mut self, now: Mono, source: Ipv4Addr) -> bool {
        let full = Bucket { tokens: BURST, filled_at: now };
        let bucket = self.buckets.entry(source).or_insert(full);
        let since = now.0.saturating_sub(bucket.filled_at.0);
        bucket.tokens = bucket.tokens.saturating_add(since * PER_SECOND / 1_000).min(BURST);
        bucket.filled_at = bucket.filled_at.max(now);
        bucket.tokens = match bucket.tokens.checked_sub(1) {
            Some(left) => left,
            None => return false,
        };
        true
    }

    /// Drops the buckets of containers that no longer exist.
    pub fn retain(&mut self, zones: &Zones) {
        self.buckets.retain(|source, _| zones.source(*source).is_some());
    }
}

/// Concurrency limiter with a per-container and a per-node limit.
#[derive(Debug)]
pub struct ConcurrencyLimiter {
    by_source: BTreeMap<Ipv4Addr, usize>,
    total: usize,
    per_source: usize,
    per_node: usize,
}

impl ConcurrencyLimiter {
    pub fn new(per_source: usize, per_node: usize) -> ConcurrencyLimiter {
        ConcurrencyLimiter { by_source: BTreeMap::new(), total: 0, per_source, per_node }
    }

    /// Acquires a permit. Returns false if either limit is reached.
    pub fn try_acquire(&mut self, source: Ipv4Addr) -> bool {
        let own = self.by_source.get(&source).copied().unwrap_or(0);
        if own >= self.per_source || self.total >= self.per_node {
            return false;
        }
        self.by_source.insert(source, own + 1);
        self.total += 1;
        true
    }

    /// Releases a permit.
    pub fn release(&mut self, source: Ipv4Addr) {
        if let Some(own) = self.by_source.get_mut(&source) {
            *own -= 1;
            self.total -= 1;
            if *own == 0 {
                self.by_source.remove(&source);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: Ipv4Addr = Ipv4Addr::new(10, 80, 0, 2);
    const DB: Ipv4Addr = Ipv4Addr::new(10, 80, 0, 3);

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let mut rates = RateLimiter::default();
        let mut admitted = |at, queries: u64| {
            let mut count = 0;
            for _ in 0..queries {
                if rates.admit(Mono(at), WEB) {
                    count += 1;
                }
            }
            count
        };
        assert_eq!(admitted(0, 5_000), 2_000);
        assert_eq!(admitted(100, 5_000), 100);
        assert_eq!(admitted(1_100, 5_000), 1_000);
        assert_eq!(admitted(1_100, 5_000), 0);
        // A clock that stops or goes backwards adds no tokens.
        assert_eq!(admitted(1_000, 10), 0);
        assert_eq!(admitted(100_000, 5_000), 2_000);
    }

    #[test]
    fn one_container_does_not_starve_another() {
        let mut rates = RateLimiter::default();
        while rates.admit(Mono(0), WEB) {}
        assert!(rates.admit(Mono(0), DB));
        rates.retain(&Zones::default());
        assert!(rates.buckets.is_empty());
    }

    #[test]
    fn concurrency_is_limited_per_container_and_per_node() {
        let mut flights = ConcurrencyLimiter::new(2, 3);
        assert_eq!(
            [WEB, WEB, WEB, DB, DB].map(|source| flights.try_acquire(source)),
            [true, true, false, true, false]
        );
        flights.release(WEB);
        assert!(flights.try_acquire(DB));
        for source in [WEB, DB, DB, DB] {
            flights.release(source);
        }
        assert_eq!((flights.total, flights.by_source.len()), (0, 0));
    }
}
