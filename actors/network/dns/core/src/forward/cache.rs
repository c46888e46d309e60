//! Cache of upstream replies, with serve-stale (RFC 8767).

use crate::forward::reply::Reply;
use crate::parse::{Request, flag};
use jaco_kit_core::Mono;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const ENTRIES_MAX: usize = 10_000;
/// Maximum total size of all entries.
const BYTES_MAX: usize = 16 << 20;
/// Time past its TTL during which an entry is served if all upstream resolvers fail.
const STALE_FOR: Duration = Duration::from_mins(10);

/// Identifies a cached reply. The key includes the upstream resolvers, because different resolvers
/// may give different answers (split horizon).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheKey {
    name: Box<[u8]>,
    kind: u16,
    /// The DO and CD bits of the query.
    dnssec: (bool, bool),
    upstreams: Arc<[SocketAddr]>,
}

impl CacheKey {
    pub fn new(request: &Request<'_>, upstreams: &Arc<[SocketAddr]>) -> CacheKey {
        let dnssec_ok = request.edns.is_some_and(|edns| edns.dnssec_ok);
        CacheKey {
            name: request.name.as_key().into(),
            kind: request.kind,
            dnssec: (dnssec_ok, request.flags & flag::CHECKING_DISABLED != 0),
            upstreams: upstreams.clone(),
        }
    }

    fn size(&self) -> usize {
        self.name.len() + size_of::<CacheKey>()
    }
}

/// Upstream replies by question, bounded in number and size.
#[derive(Debug, Default)]
pub struct Cache {
    entries: BTreeMap<Arc<CacheKey>, Entry>,
    by_expiry: BTreeSet<(Mono, Arc<CacheKey>)>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    reply: Arc<Reply>,
    received_at: Mono,
    fresh_until: Mono,
}

impl Cache {
    /// Returns an unexpired reply and its age in seconds.
    pub fn fresh(&self, now: Mono, key: &CacheKey) -> Option<(Arc<Reply>, u32)> {
        let entry = self.entries.get(key).filter(|entry| now < entry.fresh_until)?;
        Some((entry.reply.clone(), seconds(now.since(entry.received_at))))
    }

    /// Returns a reply even if it has recently expired, for use when all upstream resolvers fail.
    pub fn stale(&self, now: Mono, key: &CacheKey) -> Option<Arc<Reply>> {
        let entry = self.entries.get(key)?;
        (now < entry.fresh_until.plus(STALE_FOR)).then(|| entry.reply.clone())
    }

    /// Stores a reply if it is cacheable. A full cache evicts the entries that expire first.
    pub fn insert(&mut self, now: Mono, key: CacheKey, reply: Arc<Reply>) {
        let Some(ttl) = reply.cache_ttl() else { return };
        let key = Arc::new(key);
        self.remove(&key);
        self.bytes += key.size() + reply.size();
        let fresh_until = now.plus(Duration::from_secs(u64::from(ttl)));
        self.by_expiry.insert((fresh_until, key.clone()));
        self.entries.insert(key, Entry { reply, received_at: now, fresh_until });
        while self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            let Some((_, first)) = self.by_expiry.first().cloned() else { break };
            self.remove(&first);
        }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn remove(&mut self, key: &Arc<CacheKey>) {
        if let Some(entry) = self.entries.remove(key) {
            self.by_expiry.remove(&(entry.fresh_until, key.clone()));
            self.bytes -= key.size() + entry.reply.size();
        }
    }
}

fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}
