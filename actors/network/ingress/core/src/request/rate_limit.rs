//! Rate limiting with the generic cell rate algorithm (GCRA, ITU-T I.371), which is equivalent to a
//! token bucket but stores only one number per key.

use jaco_kit_core::Mono;
use jaco_model::spec::RateLimit;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Maximum number of tracked keys per route.
const MAX_KEYS: usize = 10_000;
/// Minimum interval between scans for expired keys.
const PURGE_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies the requests that share a bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BucketKey {
    /// All requests of the route.
    All,
    /// One client.
    Address(IpAddr),
    /// All requests with this header value.
    Value(Box<str>),
}

/// The buckets of one route.
#[derive(Debug, Default)]
pub struct RateLimiter {
    /// Theoretical arrival time per key on the monotonic clock. In nanoseconds, because the
    /// interval of a high rate is below a millisecond.
    due: BTreeMap<BucketKey, u64>,
    purged: Mono,
}

impl RateLimiter {
    /// Takes a token for one request.
    ///
    /// # Errors
    /// Returns the time until the next token if the bucket is empty.
    pub fn take(&mut self, limit: &RateLimit, key: BucketKey, now: Mono) -> Result<(), Duration> {
        let step = nanos(limit.per.std()) / u64::from(limit.requests.max(1));
        let max = step.saturating_mul(u64::from(limit.burst.max(1)));
        let at = now.0.saturating_mul(1_000_000);
        let due = self.due.get(&key).copied().unwrap_or(at).max(at).saturating_add(step.max(1));
        let debt = due - at;
        if debt > max.max(1) {
            return Err(Duration::from_nanos(debt - max));
        }
        if self.due.len() >= MAX_KEYS {
            self.evict(now, at);
        }
        self.due.insert(key, due);
        Ok(())
    }

    /// Evicts expired keys, or the smallest key if that frees no space.
    fn evict(&mut self, now: Mono, at: u64) {
        if now.since(self.purged) >= PURGE_INTERVAL {
            self.purged = now;
            self.due.retain(|_, due| *due > at);
        }
        if self.due.len() >= MAX_KEYS {
            self.due.pop_first();
        }
    }

    /// Returns the number of tracked keys.
    pub fn len(&self) -> usize {
        self.due.len()
    }

    pub fn is_empty(&self) -> bool {
        self.due.is_empty()
    }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
