//! Allocates container addresses: the lowest one in the block that was not used recently.
//!
//! A released address may still be in a neighbour's ARP table or DNS cache, so it is quarantined
//! for a minute. The engine's own allocator would reuse it at once.

use ipnet::Ipv4Net;
use jaco_kit_core::Mono;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Time before a released address is reused.
pub(crate) const QUARANTINE: Duration = Duration::from_mins(1);

/// The addresses on this node that are in use or quarantined.
#[derive(Debug, Default)]
pub(crate) struct AddressAllocator {
    /// Start of each address's quarantine, or `None` while a container has the address.
    known: BTreeMap<Ipv4Addr, Option<Mono>>,
    /// Addresses of orphaned containers in the last observation.
    orphans: BTreeSet<Ipv4Addr>,
}

impl AddressAllocator {
    /// Quarantines addresses that may have been in use recently.
    pub(crate) fn quarantine(&mut self, now: Mono, addresses: impl Iterator<Item = Ipv4Addr>) {
        for address in addresses {
            self.known.insert(address, Some(now));
        }
    }

    /// Records the addresses of orphaned containers.
    pub(crate) fn observe(&mut self, orphans: BTreeSet<Ipv4Addr>) {
        self.orphans = orphans;
    }

    /// Quarantines addresses that are no longer in use, and frees those whose quarantine has ended.
    pub(crate) fn update(&mut self, now: Mono, mut in_use: BTreeSet<Ipv4Addr>) {
        in_use.extend(&self.orphans);
        for (address, released_at) in &mut self.known {
            if in_use.remove(address) {
                *released_at = None;
            } else {
                released_at.get_or_insert(now);
            }
        }
        self.known
            .retain(|_, released_at| released_at.is_none_or(|since| now < since.plus(QUARANTINE)));
        self.known.extend(in_use.into_iter().map(|address| (address, None)));
    }

    /// Returns the lowest free address in `block`.
    pub(crate) fn lowest(&self, block: Ipv4Net) -> Option<Ipv4Addr> {
        hosts(block).find(|address| !self.known.contains_key(address))
    }

    /// Returns the earliest end of a quarantine in `block`.
    pub(crate) fn next_free(&self, block: Ipv4Net) -> Option<Mono> {
        self.known
            .range(block.network()..=block.broadcast())
            .filter_map(|(_, released_at)| *released_at)
            .min()
            .map(|at| at.plus(QUARANTINE))
    }

    pub(crate) fn reserve(&mut self, address: Ipv4Addr) {
        self.known.insert(address, None);
    }
}

/// The addresses in `block`, except the network, gateway and broadcast addresses.
fn hosts(block: Ipv4Net) -> impl Iterator<Item = Ipv4Addr> {
    let first = block.network().to_bits().saturating_add(2);
    (first..block.broadcast().to_bits()).map(Ipv4Addr::from_bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block() -> Ipv4Net {
        "10.80.32.0/28".parse().unwrap()
    }

    fn last_octet(addresses: &AddressAllocator) -> Option<u8> {
        addresses.lowest(block()).map(|address| address.octets()[3])
    }

    #[test]
    fn the_lowest_address_is_allocated_and_a_released_one_is_quarantined() {
        let mut addresses = AddressAllocator::default();
        let mut in_use = BTreeSet::new();
        for expected in 2..15 {
            assert_eq!(last_octet(&addresses), Some(expected));
            let address = addresses.lowest(block()).unwrap();
            addresses.reserve(address);
            in_use.insert(address);
        }
        assert_eq!((last_octet(&addresses), addresses.next_free(block())), (None, None));
        in_use.remove(&Ipv4Addr::new(10, 80, 32, 7));
        addresses.update(Mono(5_000), in_use.clone());
        assert_eq!(last_octet(&addresses), None);
        assert_eq!(addresses.next_free(block()), Some(Mono(65_000)));
        addresses.update(Mono(64_999), in_use.clone());
        assert_eq!(last_octet(&addresses), None);
        addresses.update(Mono(65_000), in_use);
        assert_eq!(last_octet(&addresses), Some(7));
    }

    #[test]
    fn orphaned_and_recently_used_addresses_are_skipped() {
        let mut addresses = AddressAllocator::default();
        let at = |last| Ipv4Addr::new(10, 80, 32, last);
        addresses.quarantine(Mono(0), [at(2)].into_iter());
        addresses.observe([at(3)].into());
        addresses.update(Mono(1), BTreeSet::new());
        assert_eq!(last_octet(&addresses), Some(4));
        addresses.observe(BTreeSet::new());
        addresses.update(Mono(60_000), BTreeSet::new());
        assert_eq!(last_octet(&addresses), Some(2));
        addresses.reserve(at(2));
        assert_eq!(last_octet(&addresses), Some(4), "the orphan's address is quarantined");
    }
}
