//! Load balancing of HTTP requests: least requests (power of two choices), random, round robin and
//! rendezvous hashing.

use super::upstream_health::EndpointState;
use crate::table::Endpoint;
use jaco_kit_core::Mono;
use jaco_kit_core::hash::splitmix64;
use jaco_model::spec::{LbPolicy, LoadBalancing};
use std::borrow::Borrow;

/// The inputs of one load balancing decision, apart from the endpoints.
#[derive(Clone, Copy, Debug)]
pub struct Selection<'a> {
    pub lb: &'a LoadBalancing,
    /// Maximum concurrent requests per replica.
    pub max_concurrent: Option<u32>,
    /// Hash of the client address or header. Only hashing policies use it.
    pub affinity: u64,
    /// Index of the replica named by the sticky cookie.
    pub sticky_index: Option<usize>,
    /// Replicas already tried for this request. They are chosen only if no other is available.
    pub tried: &'a [usize],
    pub now: Mono,
    /// A fresh random number.
    pub random: u64,
    /// The route's round-robin counter.
    pub turn: u64,
}

/// The reason that no replica can take a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoReplica {
    /// The service has no endpoints.
    Missing,
    /// All endpoints are at their concurrency limit.
    Busy,
}

/// Returns the index of the chosen endpoint. `loads` is parallel to `endpoints`.
///
/// At most half of the endpoints are skipped as ejected, so the last one never is.
///
/// # Errors
/// Fails if there is no endpoint or all are busy.
pub fn choose<L: Borrow<EndpointState>>(
    endpoints: &[Endpoint],
    loads: &[L],
    selection: &Selection<'_>,
) -> Result<usize, NoReplica> {
    // Slow start needs a warm replica to take the load, and would break the affinity of hashing.
    let hashes = matches!(selection.lb.policy, LbPolicy::IpHash | LbPolicy::HeaderHash(_));
    let is_warm = |(endpoint, load): (&Endpoint, &L)| {
        !endpoint.is_reserve && load.borrow().is_warm(selection.now)
    };
    let has_warm = !hashes && endpoints.iter().zip(loads).any(is_warm);
    let candidates = Candidates { endpoints, loads, selection, has_warm };
    if let Some(sticky_index) = selection.sticky_index.filter(|at| !selection.tried.contains(at))
        && candidates.all().any(|at| at == sticky_index)
        && !endpoints[sticky_index].is_reserve
    {
        return Ok(sticky_index);
    }
    let mut best = u8::MAX;
    let mut count = 0_u64;
    for at in candidates.all() {
        let tier = candidates.tier(at);
        if tier < best {
            best = tier;
            count = 0;
        }
        count += u64::from(tier == best);
    }
    let of_tier = || candidates.all().filter(|at| candidates.tier(*at) == best);
    let nth = |number: u64| of_tier().nth(usize::try_from(number).unwrap_or_default());
    let mut random = selection.random;
    let chosen = match (&selection.lb.policy, count) {
        (_, 0) => None,
        (LbPolicy::Random, _) => nth(splitmix64(&mut random) % count),
        (LbPolicy::RoundRobin, _) => nth(selection.turn % count),
        (LbPolicy::LeastRequests, 1) => nth(0),
        (LbPolicy::LeastRequests, _) => {
            // Power of two choices: draw two distinct replicas and take the less loaded.
            let one = splitmix64(&mut random) % count;
            let other = (one + 1 + splitmix64(&mut random) % (count - 1)) % count;
            let pair = nth(one).into_iter().chain(nth(other));
            pair.min_by_key(|at| candidates.load(*at).running())
        }
        (LbPolicy::IpHash | LbPolicy::HeaderHash(_), _) => {
            of_tier().max_by_key(|at| candidates.load(*at).score(selection.affinity))
        }
    };
    // Other threads update the counts, so a candidate may have become busy since it was counted.
    let missing = if loads.is_empty() { NoReplica::Missing } else { NoReplica::Busy };
    chosen.or_else(|| candidates.all().next()).ok_or(missing)
}

struct Candidates<'a, L> {
    endpoints: &'a [Endpoint],
    loads: &'a [L],
    selection: &'a Selection<'a>,
    has_warm: bool,
}

impl<L: Borrow<EndpointState>> Candidates<'_, L> {
    fn load(&self, at: usize) -> &EndpointState {
        self.loads[at].borrow()
    }

    /// Returns the endpoints that are neither ejected nor at their limit.
    fn all(&self) -> impl Iterator<Item = usize> {
        let count = self.endpoints.len().min(self.loads.len());
        let now = self.selection.now;
        let max_concurrent = self.selection.max_concurrent.unwrap_or(u32::MAX);
        let mut ejections_left = count / 2;
        (0..count).filter(move |at| {
            let load = self.load(*at);
            if ejections_left > 0 && load.is_ejected(now) {
                ejections_left -= 1;
                return false;
            }
            load.running() < max_concurrent
        })
    }

    /// Returns the priority of an endpoint. Only the lowest tier is balanced over.
    fn tier(&self, at: usize) -> u8 {
        let selection = self.selection;
        let is_tried = selection.tried.contains(&at);
        let is_unsuited = !self.endpoints[at].suits_attempt(!selection.tried.is_empty());
        let is_remote = selection.lb.prefer_local && !self.endpoints[at].is_local;
        let is_skipped_by_slow_start = self.has_warm
            && self.load(at).is_skipped_by_slow_start(selection.now, selection.random);
        (u8::from(is_tried) << 3)
            | (u8::from(is_unsuited) << 2)
            | (u8::from(is_remote) << 1)
            | u8::from(is_skipped_by_slow_start)
    }
}
