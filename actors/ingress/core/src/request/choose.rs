//! Load balancing of HTTP requests: least requests (power of two choices), random, round robin and
//! rendezvous hashing.

use super::load::Load;
use crate::table::Endpoint;
use jaco_kit_core::Mono;
use jaco_kit_core::mix::draw;
use jaco_model::spec::{LbPolicy, LoadBalancing};
use std::borrow::Borrow;

/// The inputs of one load balancing decision, apart from the endpoints.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    pub lb: &'a LoadBalancing,
    /// Maximum concurrent requests per replica.
    pub most: Option<u32>,
    /// Hash of the client address or header. Only hashing policies use it.
    pub affinity: u64,
    /// Index of the replica named by the sticky cookie.
    pub wanted: Option<usize>,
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
pub fn choose<L: Borrow<Load>>(
    endpoints: &[Endpoint],
    loads: &[L],
    choice: &Choice<'_>,
) -> Result<usize, NoReplica> {
    // Slow start needs a warm replica to take the load, and would break the affinity of hashing.
    let hashes = matches!(choice.lb.policy, LbPolicy::IpHash | LbPolicy::HeaderHash(_));
    let has_warm = !hashes && loads.iter().any(|load| load.borrow().is_warm(choice.now));
    let among = Among { endpoints, loads, choice, has_warm };
    if let Some(wanted) = choice.wanted.filter(|at| !choice.tried.contains(at))
        && among.all().any(|at| at == wanted)
    {
        return Ok(wanted);
    }
    let (mut best, mut count) = (u8::MAX, 0_u64);
    for at in among.all() {
        let tier = among.tier(at);
        if tier < best {
            (best, count) = (tier, 0);
        }
        count += u64::from(tier == best);
    }
    let of_tier = || among.all().filter(|at| among.tier(*at) == best);
    let nth = |number: u64| of_tier().nth(usize::try_from(number).unwrap_or_default());
    let mut random = choice.random;
    let chosen = match (&choice.lb.policy, count) {
        (_, 0) => None,
        (LbPolicy::Random, _) => nth(draw(&mut random) % count),
        (LbPolicy::RoundRobin, _) => nth(choice.turn % count),
        (LbPolicy::LeastRequests, 1) => nth(0),
        (LbPolicy::LeastRequests, _) => {
            // Power of two choices: draw two distinct replicas and take the less loaded.
            let one = draw(&mut random) % count;
            let other = (one + 1 + draw(&mut random) % (count - 1)) % count;
            let pair = nth(one).into_iter().chain(nth(other));
            pair.min_by_key(|at| among.load(*at).running())
        }
        (LbPolicy::IpHash | LbPolicy::HeaderHash(_), _) => {
            of_tier().max_by_key(|at| among.load(*at).score(choice.affinity))
        }
    };
    // Other threads update the counts, so a candidate may have become busy since it was counted.
    let missing = if loads.is_empty() { NoReplica::Missing } else { NoReplica::Busy };
    chosen.or_else(|| among.all().next()).ok_or(missing)
}

struct Among<'a, L> {
    endpoints: &'a [Endpoint],
    loads: &'a [L],
    choice: &'a Choice<'a>,
    has_warm: bool,
}

impl<L: Borrow<Load>> Among<'_, L> {
    fn load(&self, at: usize) -> &Load {
        self.loads[at].borrow()
    }

    /// Returns the endpoints that are neither ejected nor at their limit.
    fn all(&self) -> impl Iterator<Item = usize> {
        let count = self.endpoints.len().min(self.loads.len());
        let (now, most) = (self.choice.now, self.choice.most.unwrap_or(u32::MAX));
        let mut may_rest = count / 2;
        (0..count).filter(move |at| {
            let load = self.load(*at);
            if may_rest > 0 && load.rests(now) {
                may_rest -= 1;
                return false;
            }
            load.running() < most
        })
    }

    /// Returns the priority of an endpoint. Only the lowest tier is balanced over.
    fn tier(&self, at: usize) -> u8 {
        let choice = self.choice;
        let is_tried = choice.tried.contains(&at);
        let is_remote = choice.lb.prefer_local && !self.endpoints[at].is_local;
        let is_spared = self.has_warm && self.load(at).is_spared(choice.now, choice.random);
        (u8::from(is_tried) << 2) | (u8::from(is_remote) << 1) | u8::from(is_spared)
    }
}
