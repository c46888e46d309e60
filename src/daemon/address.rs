//! The addresses this node listens on and tells others.
//!
//! An unspecified host in the configuration means one private address of this machine: a port that
//! speaks for the cluster is never opened to the Internet by default.

use crate::daemon::identity::{ADDRESS, node_dir, write_whole};
use nix::ifaddrs::getifaddrs;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;

/// Where this node is, for itself and for others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Addresses {
    /// The API port to listen on.
    pub(crate) api: SocketAddr,
    /// The peer port to listen on.
    pub(crate) peer: SocketAddr,
    /// Host and port of the API as others reach it.
    pub(crate) public_api: String,
    /// Host and port of the peer port as others reach it.
    pub(crate) public_peer: String,
}

impl Addresses {
    /// Whether this host still has what it listens on.
    pub(crate) fn are_here(&self) -> bool {
        let here: Vec<IpAddr> = interfaces().into_iter().map(|(_, ip)| ip).collect();
        [self.api, self.peer].iter().all(|at| here.contains(&at.ip()))
    }

    /// Finds the endpoints of the tunnel and the host's addresses that `public_peer` does not spell
    /// out. `endpoint` is the key `wireguard.endpoint`. Blocks, and fails if a name does not resolve.
    pub(crate) fn locate(
        &self,
        endpoint: &str,
        port: u16,
    ) -> io::Result<(Vec<SocketAddr>, Vec<Ipv4Addr>)> {
        let told = self.public_peer.parse::<SocketAddr>().ok().map(|at| at.ip());
        let mut others: BTreeSet<_> = external(&interfaces()).map(|(_, ip)| ip).collect();
        let mut endpoints = if endpoint.is_empty() { Vec::new() } else { look_up(endpoint)? };
        if told.is_none() {
            // Many hosts resolve their own name to loopback, so the listening address comes last.
            for at in look_up(&self.public_peer)?.into_iter().chain([self.peer]) {
                endpoints.push(SocketAddr::new(at.ip(), port));
                if let IpAddr::V4(ip) = at.ip() {
                    others.insert(ip);
                }
            }
        }
        endpoints.dedup();
        Ok((endpoints, others.into_iter().filter(|ip| told != Some((*ip).into())).collect()))
    }
}

/// Resolves host and port, in an order that does not depend on the name server's.
fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let found: BTreeSet<_> = name.to_socket_addrs()?.collect();
    Ok(found.into_iter().filter(|at| !at.ip().is_loopback()).collect())
}

/// The addresses cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Nothing but public addresses, and none was chosen.
    #[error(
        "this host has no private address; set listen_addr and cluster_addr (and advertise_addr, \
         if others reach it by another one)"
    )]
    NoPrivate,
    /// A name does not resolve.
    #[error("{key}: {value} is no address of this host")]
    Unknown {
        /// The configuration key.
        key: &'static str,
        /// Its value.
        value: String,
    },
}

/// Resolves the keys `listen_addr`, `cluster_addr` and `advertise_addr`. An unspecified host is the
/// preferred address while the machine has it.
pub(crate) fn resolve(
    listen: &str,
    cluster: &str,
    advertise: &str,
    preferred: Option<IpAddr>,
) -> Result<Addresses, Error> {
    let api = bound("listen_addr", listen, preferred)?;
    let peer = bound("cluster_addr", cluster, preferred)?;
    let public = |at: SocketAddr| match advertise {
        "" => at.to_string(),
        host if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{}", at.port()),
        host => format!("{host}:{}", at.port()),
    };
    Ok(Addresses { api, peer, public_api: public(api), public_peer: public(peer) })
}

/// The address that this node became a member with.
pub(crate) fn preferred(data_dir: &Path) -> Option<IpAddr> {
    std::fs::read_to_string(node_dir(data_dir).join(ADDRESS)).ok()?.parse().ok()
}

/// Stores the preferred address.
pub(crate) fn prefer(data_dir: &Path, ip: IpAddr) {
    if let Err(error) = write_whole(&node_dir(data_dir).join(ADDRESS), ip.to_string().as_bytes()) {
        tracing::warn!(%error, "cannot keep the address of this node");
    }
}

/// The source address of the route to a peer. Blocks to resolve a name, and sends the peer nothing.
pub(crate) fn towards(peer: &str) -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn bound(key: &'static str, value: &str, preferred: Option<IpAddr>) -> Result<SocketAddr, Error> {
    let unknown = || Error::Unknown { key, value: value.to_owned() };
    let found = value.to_socket_addrs().ok().and_then(|mut found| found.next());
    let at = found.ok_or_else(unknown)?;
    if !at.ip().is_unspecified() {
        return Ok(at);
    }
    let ip = choose(&interfaces(), preferred).ok_or(Error::NoPrivate)?;
    Ok(SocketAddr::from((ip, at.port())))
}

/// Names and addresses of the interfaces.
fn interfaces() -> Vec<(String, IpAddr)> {
    let Ok(found) = getifaddrs() else { return Vec::new() };
    found
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|at| IpAddr::V4(at.ip()));
            let ip = v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?;
            Some((interface.interface_name, ip))
        })
        .collect()
}

/// Bridges and links that container engines and this daemon make, by the start of their name.
const INTERNAL: [&str; 7] = ["lo", "docker", "br-", "veth", "virbr", "jaco", "wg-jaco"];

/// The best private address: the preferred one, else RFC 1918 before overlay networks before
/// link-local, then by the name of the interface.
fn choose(interfaces: &[(String, IpAddr)], preferred: Option<IpAddr>) -> Option<Ipv4Addr> {
    let ranked = external(interfaces)
        .filter_map(|(name, ip)| Some((preferred != Some(ip.into()), rank(ip)?, name, ip)));
    ranked.min().map(|(.., ip)| ip)
}

/// The IPv4 addresses of interfaces that lead to other machines.
fn external(interfaces: &[(String, IpAddr)]) -> impl Iterator<Item = (&String, Ipv4Addr)> {
    interfaces.iter().filter_map(|(name, ip)| match ip {
        IpAddr::V4(ip) if !INTERNAL.iter().any(|prefix| name.starts_with(prefix)) => {
            Some((name, *ip))
        }
        _ => None,
    })
}

/// `None` for public addresses. 100.64.0.0/10 is the shared space of RFC 6598, which overlay
/// networks use.
fn rank(ip: Ipv4Addr) -> Option<u8> {
    let [a, b, ..] = ip.octets();
    if ip.is_private() {
        Some(0)
    } else if a == 100 && (64..128).contains(&b) {
        Some(1)
    } else if ip.is_link_local() {
        Some(2)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(interfaces: &[(&str, [u8; 4])]) -> Option<[u8; 4]> {
        let all: Vec<_> =
            interfaces.iter().map(|(name, ip)| ((*name).to_owned(), IpAddr::from(*ip))).collect();
        choose(&all, None).map(|ip| ip.octets())
    }

    #[test]
    fn a_private_address_of_the_host_is_chosen() {
        assert_eq!(chosen(&[("eth0", [203, 0, 113, 5])]), None);
        assert_eq!(chosen(&[("docker0", [172, 17, 0, 1]), ("lo", [127, 0, 0, 1])]), None);
        let both = [("tailscale0", [100, 101, 2, 3]), ("eth1", [192, 168, 7, 2])];
        assert_eq!(chosen(&both), Some([192, 168, 7, 2]));
        let two = [("eth1", [10, 0, 0, 9]), ("eth0", [10, 9, 9, 9]), ("br-1", [10, 0, 0, 1])];
        assert_eq!(chosen(&two), Some([10, 9, 9, 9]));
    }

    #[test]
    fn what_is_said_is_used() {
        let found = resolve("127.0.0.1:7000", "127.0.0.1:7001", "node.example.com", None).unwrap();
        assert_eq!(found.peer.to_string(), "127.0.0.1:7001");
        assert_eq!(found.public_peer, "node.example.com:7001");
        let found = resolve("127.0.0.1:7000", "127.0.0.1:7001", "fd00::7", None).unwrap();
        assert_eq!(found.public_api, "[fd00::7]:7000");
        let error = resolve("no such host:7000", "127.0.0.1:7001", "", None).unwrap_err();
        assert!(error.to_string().starts_with("listen_addr: no such host:7000"), "{error}");
    }

    #[test]
    fn the_preferred_address_wins_if_it_is_here_and_private() {
        let [first, second, public, gone] =
            [[10, 0, 2, 15], [192, 168, 56, 2], [203, 0, 113, 5], [10, 9, 9, 9]].map(IpAddr::from);
        let all = [first, second, public].map(|ip| ("eth0".to_owned(), ip));
        for (preferred, chosen) in [(second, second), (public, first), (gone, first)] {
            assert_eq!(choose(&all, Some(preferred)).map(IpAddr::V4), Some(chosen));
        }
        assert_eq!(towards("127.0.0.1:7000"), Some(Ipv4Addr::LOCALHOST.into()));
    }

    #[test]
    fn a_name_and_a_configured_endpoint_become_endpoints() {
        let endpoints = |advertise, endpoint| {
            let addresses = resolve("192.0.2.1:7000", "192.0.2.1:7001", advertise, None).unwrap();
            format!("{:?}", addresses.locate(endpoint, 51820).unwrap().0)
        };
        assert_eq!(endpoints("", ""), "[]");
        assert_eq!(endpoints("localhost", ""), "[192.0.2.1:51820]");
        assert_eq!(endpoints("", "203.0.113.1:4000"), "[203.0.113.1:4000]");
    }
}
