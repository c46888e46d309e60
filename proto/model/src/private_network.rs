//! The addresses that the internet does not route.

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The networks from which a client cannot have come over the internet.
pub const NETWORKS: [IpNet; 9] = [
    // Private use (RFC 1918).
    ipv4(10, 0, 8),
    ipv4(172, 16, 12),
    ipv4(192, 168, 16),
    // The shared address space (RFC 6598), which VPNs such as Tailscale use.
    ipv4(100, 64, 10),
    // Loopback and link-local.
    ipv4(127, 0, 8),
    ipv4(169, 254, 16),
    ipv6(Ipv6Addr::LOCALHOST, 128),
    ipv6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0), 10),
    // Unique local addresses (RFC 4193).
    ipv6(Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0), 7),
];

/// Returns true if one of [`NETWORKS`] has the address. A socket for both families reports an IPv4
/// client in the form `::ffff:10.0.0.1`, which counts as that IPv4 address.
pub fn is_private(address: IpAddr) -> bool {
    NETWORKS.iter().any(|network| network.contains(&address.to_canonical()))
}

const fn ipv4(first: u8, second: u8, prefix_len: u8) -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(first, second, 0, 0), prefix_len))
}

const fn ipv6(base: Ipv6Addr, prefix_len: u8) -> IpNet {
    IpNet::V6(Ipv6Net::new_assert(base, prefix_len))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_network_ends_at_its_prefix() {
        let private = "10.255.0.1 172.31.255.255 192.168.0.9 100.127.0.1 127.0.0.1 169.254.1.1 ::1 \
                       fd7a:115c::1 fe80::1 ::ffff:10.0.0.1";
        let public = "11.0.0.1 172.32.0.1 192.169.0.1 100.128.0.1 203.0.113.7 2001:db8::1 fe00::1 \
                      ::ffff:203.0.113.7 64:ff9b::10.0.0.1";
        for (addresses, wanted) in [(private, true), (public, false)] {
            for address in addresses.split(' ') {
                assert_eq!(is_private(address.parse().unwrap()), wanted, "{address}");
            }
        }
    }
}
