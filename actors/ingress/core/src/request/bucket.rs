//! Rate limiting with the generic cell rate algorithm (GCRA, ITU-T I.371), which is equivalent to a
//! token bucket but stores only one number per key.

use jaco_kit_core::Mono;
use jaco_model::spec::RateLimit;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Maximum number of tracked keys per route.
const KEYS: usize = 10_000;
/// Minimum interval between scans for expired keys.
const PURGE: Duration = Duration::from_millis(100);

/// Identifies the requests that share a bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    /// All requests of the route.
    All,
    /// One client.
    Address(IpAddr),
    /// All requests with this header value.
    Value(Box<str>),
}

/// The buckets of one route.
#[derive(Debug, Default)]
pub struct Buckets {
    /// Theoretical arrival time per key on the monotonic clock. In nanoseconds, because the
    /// interval of a high rate is below a millisecond.
    due: BTreeMap<Who, u64>,
    purged: Mono,
}

impl Buckets {
    /// Takes a token for one request.
    ///
    /// # Errors
    /// Returns the time until the next token if the bucket is empty.
    pub fn take(&mut self, limit: &RateLimit, who: Who, now: Mono) -> Result<(), Duration> {
        let step = nanos(limit.per.std()) / u64::from(limit.requests.max(1));
        let most = step.saturating_mul(u64::from(limit.burst.max(1)));
        let at = now.0.saturating_mul(1_000_000);
        let due = self.due.get(&who).copied().unwrap_or(at).max(at).saturating_add(step.max(1));
        let debt = due - at;
        if debt > most.max(1) {
            return Err(Duration::from_nanos(debt - most));
        }
        if self.due.len() >= KEYS {
            self.forget(now, at);
        }
        self.due.insert(who, due);
        Ok(())
    }

    /// Evicts expired keys, or the smallest key if that frees no space.
    fn forget(&mut self, now: Mono, at: u64) {
        if now.since(self.purged) >= PURGE {
            self.purged = now;
            self.due.retain(|_, due| *due > at);
        }
        if self.due.len() >= KEYS {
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
