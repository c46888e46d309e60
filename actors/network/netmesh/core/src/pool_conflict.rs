//! Detects conflicts between the cluster's pool and the host's networks, and selects a free pool.

use crate::prefixes::overlap;
use ipnet::Ipv4Net;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// A prefix that the host uses outside JACO: the subnet of an address, or a route's destination.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InUse {
    pub net: Ipv4Net,
    pub interface: String,
}

/// Formats as `10.80.0.0/16 on eth1`.
impl fmt::Display for InUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.net, self.interface)
    }
}

/// Shorter prefixes act as default routes, such as the two /1 routes that VPNs add. They are
/// ignored, because the pool's route is more specific.
const SHORTEST: u8 = 8;

/// The longest prefix of a summary route, such as a VPN's to 10.0.0.0/8 or 172.16.0.0/12.
const SUMMARY: u8 = 12;

/// Candidate pools for a new cluster, the default first.
const POOLS: [([u8; 4], u8); 5] = [
    ([10, 80, 0, 0], 12),
    ([10, 64, 0, 0], 12),
    ([10, 112, 0, 0], 12),
    ([10, 48, 0, 0], 12),
    ([172, 24, 0, 0], 14),
];

/// Returns the host's prefixes that overlap `pool`.
pub fn overlaps(pool: Ipv4Net, in_use: &BTreeSet<InUse>) -> impl Iterator<Item = &InUse> {
    in_use
        .iter()
        .filter(move |other| other.net.prefix_len() >= SHORTEST && overlap(&pool, &other.net))
}

/// Returns the first overlap that makes `pool` unusable. A wider summary route is tolerated,
/// because most of its range is unused.
pub fn conflict(pool: Ipv4Net, in_use: &BTreeSet<InUse>) -> Option<&InUse> {
    overlaps(pool, in_use)
        .find(|other| other.net.prefix_len() >= pool.prefix_len().min(SUMMARY + 1))
}

/// Returns the first candidate pool without an overlap, or else the first without a conflict.
pub fn free_pool(in_use: &BTreeSet<InUse>) -> Option<Ipv4Net> {
    let pools = POOLS.map(|(octets, prefix)| Ipv4Net::new_assert(Ipv4Addr::from(octets), prefix));
    let usable = pools.into_iter().filter(|pool| conflict(*pool, in_use).is_none());
    usable.min_by_key(|pool| overlaps(*pool, in_use).next().is_some())
}

/// Returns the remote ends of those connections, each given as its local and remote address, that
/// lead to the host itself. This finds an operator who connects through the default route.
pub fn connected_peers(connections: &[(IpAddr, IpAddr)], in_use: &BTreeSet<InUse>) -> Vec<InUse> {
    // A socket of IPv6 has IPv4 connections under mapped addresses.
    let host_prefix = |address: &IpAddr| match address.to_canonical() {
        IpAddr::V4(address) => Some(Ipv4Net::from(address)),
        IpAddr::V6(_) => None,
    };
    let peer = |(local, remote): &(IpAddr, IpAddr)| {
        let (local, net) = (host_prefix(local)?, host_prefix(remote)?);
        let is_to_host = in_use.iter().any(|own| own.net == local);
        is_to_host.then(|| InUse { net, interface: "an open connection".to_owned() })
    };
    connections.iter().filter_map(peer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_use(nets: &[&str]) -> BTreeSet<InUse> {
        let used = |net: &&str| InUse { net: net.parse().unwrap(), interface: "eth0".to_owned() };
        nets.iter().map(used).collect()
    }

    #[test]
    fn overlaps_are_found_whichever_is_larger() {
        let pool = "10.80.0.0/12".parse().unwrap();
        for (nets, conflicts) in [
            (&["172.17.0.0/16", "192.168.1.0/24"][..], None),
            (&["10.96.0.0/16", "10.79.255.0/24"], None),
            (&["0.0.0.0/0", "0.0.0.0/1", "8.0.0.0/6"], None),
            (&["10.95.255.0/24"], Some("10.95.255.0/24 on eth0")),
            (&["10.0.0.0/8"], None),
            (&["10.80.0.0/12"], Some("10.80.0.0/12 on eth0")),
            (&["10.81.2.3/32"], Some("10.81.2.3/32 on eth0")),
        ] {
            let found = conflict(pool, &in_use(nets)).map(ToString::to_string);
            assert_eq!(found.as_deref(), conflicts, "{nets:?}");
        }
    }

    #[test]
    fn a_free_pool_overlaps_no_used_range() {
        let free = |nets: &[&str]| free_pool(&in_use(nets)).map(|pool| pool.to_string());
        assert_eq!(free(&[]).as_deref(), Some("10.80.0.0/12"));
        assert_eq!(free(&["10.80.0.0/16"]).as_deref(), Some("10.64.0.0/12"));
        assert_eq!(free(&["10.64.0.0/10"]).as_deref(), Some("10.48.0.0/12"));
        assert_eq!(free(&["10.0.0.0/8"]).as_deref(), Some("172.24.0.0/14"));
        assert_eq!(free(&["10.0.0.0/8", "172.16.0.0/12"]).as_deref(), Some("10.80.0.0/12"));
    }

    #[test]
    fn peers_of_the_hosts_own_addresses_are_in_use() {
        let connections =
            [("::ffff:192.168.1.2", "::ffff:10.81.2.3"), ("10.80.32.1", "10.80.32.2")]
                .map(|(local, remote)| (local.parse().unwrap(), remote.parse().unwrap()));
        let peers = connected_peers(&connections, &in_use(&["192.168.1.2/32"]));
        let peers: Vec<_> = peers.iter().map(ToString::to_string).collect();
        assert_eq!(peers, ["10.81.2.3/32 on an open connection"]);
    }
}
