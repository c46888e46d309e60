//! Set operations on IPv4 prefixes.

use ipnet::Ipv4Net;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Returns the smallest set of prefixes that covers exactly the same addresses.
pub fn aggregated(prefixes: impl IntoIterator<Item = Ipv4Net>) -> BTreeSet<Ipv4Net> {
    let prefixes: Vec<Ipv4Net> = prefixes.into_iter().map(|net| net.trunc()).collect();
    Ipv4Net::aggregate(&prefixes).into_iter().collect()
}

/// Returns the addresses that are in both sets.
pub(crate) fn intersection(a: &BTreeSet<Ipv4Net>, b: &BTreeSet<Ipv4Net>) -> BTreeSet<Ipv4Net> {
    let mut both = Vec::new();
    for left in a {
        for right in b {
            // Two prefixes are either disjoint or nested.
            if left.contains(right) {
                both.push(*right);
            } else if right.contains(left) {
                both.push(*left);
            }
        }
    }
    aggregated(both)
}

/// A set of disjoint prefixes, claimed first come, first served.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// Keyed by network address.
    nets: BTreeMap<Ipv4Addr, Ipv4Net>,
}

impl Claims {
    /// Claims `net`. Returns false if it overlaps an earlier claim.
    pub(crate) fn claim(&mut self, net: Ipv4Net) -> bool {
        let net = net.trunc();
        let before = self.nets.range(..=net.broadcast()).next_back();
        // Claims are disjoint, so only the last one that starts before the end of `net` matters.
        let is_free = before.is_none_or(|(_, last)| last.broadcast() < net.network());
        if is_free {
            self.nets.insert(net.network(), net);
        }
        is_free
    }
}

/// Returns true if the prefixes have an address in common.
pub(crate) fn overlap(a: &Ipv4Net, b: &Ipv4Net) -> bool {
    a.contains(b) || b.contains(a)
}
