//! A buddy allocator for the free IPv4 blocks of the pool.
//!
//! Free buddies are always merged, so the set of ranges depends only on which addresses are
//! allocated, not on the order of allocation. The lowest free block of a size is therefore the same
//! on every node, and finding it needs no scan of the allocations.

use imbl::OrdSet;
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Free addresses, stored as maximal aligned ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FreeBlocks {
    /// Prefix length and first address of each range.
    free: OrdSet<(u8, u32)>,
}

impl FreeBlocks {
    /// Creates an allocator in which all of `net` is free.
    pub(crate) fn of(net: Ipv4Net) -> FreeBlocks {
        let mut pool = FreeBlocks::default();
        pool.release(net);
        pool
    }

    /// Returns the lowest free block with this prefix length.
    pub fn lowest(&self, prefix: u8) -> Option<Ipv4Net> {
        let first_of = |size: u8| {
            let first = self.free.range((size, 0)..).next()?;
            (first.0 == size).then_some(first.1)
        };
        let first = (0..=prefix).filter_map(first_of).min()?;
        Ipv4Net::new(Ipv4Addr::from_bits(first), prefix).ok()
    }

    /// Returns the highest free address, preferring ranges smaller than `block_prefix` so that
    /// whole blocks stay intact.
    pub fn single_address(&self, block_prefix: u8) -> Option<Ipv4Addr> {
        let last_of = |size: u8| {
            let (_, first) = self.free.get_prev(&(size, u32::MAX)).filter(|last| last.0 == size)?;
            Some(first | !mask(size))
        };
        let highest = |from: u8| (from..=32).filter_map(last_of).max();
        highest(block_prefix + 1).or_else(|| highest(0)).map(Ipv4Addr::from_bits)
    }

    /// Returns the number of free addresses.
    pub fn addresses(&self) -> u64 {
        self.free.iter().map(|(prefix, _)| size(*prefix)).sum()
    }

    /// Allocates a block. Returns false and changes nothing unless the whole block is free.
    pub fn take(&mut self, net: Ipv4Net) -> bool {
        let first = net.network().to_bits();
        let prefix = net.prefix_len();
        let holds = |size: &u8| self.free.contains(&(*size, first & mask(*size)));
        let Some(found) = (0..=prefix).find(holds) else { return false };
        self.free.remove(&(found, first & mask(found)));
        // Split the range down to the requested size. At each level the other half stays free.
        for size in found + 1..=prefix {
            self.free.insert((size, first & mask(size) ^ buddy_bit(size)));
        }
        true
    }

    /// Frees a block. Does nothing if it is already free.
    pub fn release(&mut self, net: Ipv4Net) {
        let mut first = net.network().to_bits();
        let mut prefix = net.prefix_len();
        if (0..=prefix).any(|size| self.free.contains(&(size, first & mask(size)))) {
            return;
        }
        // Merge with the buddy for as long as that is free too.
        while prefix > 0 && self.free.remove(&(prefix, first ^ buddy_bit(prefix))).is_some() {
            prefix -= 1;
            first &= mask(prefix);
        }
        self.free.insert((prefix, first));
    }
}

/// Returns the number of addresses in a block with this prefix length.
fn size(prefix: u8) -> u64 {
    1 << 32_u32.saturating_sub(u32::from(prefix))
}

fn mask(prefix: u8) -> u32 {
    u32::MAX.checked_shl(32_u32.saturating_sub(u32::from(prefix))).unwrap_or(0)
}

/// Returns the bit in which a block differs from its buddy. `prefix` must be at least 1.
fn buddy_bit(prefix: u8) -> u32 {
    1_u32.checked_shl(32_u32.saturating_sub(u32::from(prefix))).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    #[test]
    fn the_lowest_block_of_a_size_fills_holes_first() {
        let mut pool = FreeBlocks::of(net("10.0.0.0/24"));
        for expected in ["10.0.0.0/26", "10.0.0.64/26", "10.0.0.128/26"] {
            let lowest = pool.lowest(26).unwrap();
            assert_eq!(lowest, net(expected));
            assert!(pool.take(lowest));
        }
        pool.release(net("10.0.0.64/26"));
        assert_eq!(pool.lowest(26), Some(net("10.0.0.64/26")));
        assert_eq!(pool.lowest(28), Some(net("10.0.0.64/28")));
        assert_eq!(pool.lowest(25), None);
        assert_eq!(pool.addresses(), 128);
        assert!(!pool.take(net("10.0.0.0/28")), "taken already");
        assert!(!pool.take(net("10.0.1.0/28")), "never there");
    }

    #[test]
    fn the_whole_of_the_address_space_is_a_range_too() {
        let mut pool = FreeBlocks::of(net("0.0.0.0/0"));
        assert_eq!(pool.addresses(), 1 << 32);
        assert!(pool.take(net("255.255.255.255/32")));
        assert_eq!(pool.lowest(1), Some(net("0.0.0.0/1")));
        pool.release(net("255.255.255.255/32"));
        assert_eq!(pool, FreeBlocks::of(net("0.0.0.0/0")));
    }

    proptest! {
        /// Compares the allocator with a bitmap of addresses.
        #[test]
        fn the_allocator_matches_a_bitmap(
            moves in proptest::collection::vec((any::<bool>(), 24_u8..=32, any::<u8>()), 1..60)
        ) {
            let mut pool = FreeBlocks::of(net("10.0.0.0/24"));
            let mut free = [true; 256];
            for (take, prefix, at) in moves {
                let block = Ipv4Net::new(Ipv4Addr::new(10, 0, 0, at), prefix).unwrap().trunc();
                let first = usize::from(block.network().octets()[3]);
                let range = first..first + size(prefix) as usize;
                let all_free = free[range.clone()].iter().all(|free| *free);
                let all_taken = free[range.clone()].iter().all(|free| !*free);
                if take {
                    prop_assert_eq!(pool.take(block), all_free);
                    if all_free {
                        free[range].fill(false);
                    }
                } else if all_taken {
                    pool.release(block);
                    free[range].fill(true);
                }
                let n_free = free.iter().filter(|free| **free).count();
                prop_assert_eq!(pool.addresses(), n_free as u64);
                let highest = pool.single_address(32).map(|address| usize::from(address.octets()[3]));
                prop_assert_eq!(highest, free.iter().rposition(|free| *free));
                let width = size(prefix) as usize;
                let lowest = (0..256 / width).find(|i| free[i * width..(i + 1) * width].iter().all(|f| *f));
                let lowest = lowest.map(|i| (i * width) as u8);
                prop_assert_eq!(pool.lowest(prefix).map(|net| net.network().octets()[3]), lowest);
            }
        }
    }
}
