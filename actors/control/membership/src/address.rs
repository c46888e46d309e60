//! Selects the addresses that this node listens on and advertises.
//!
//! An unspecified host (0.0.0.0) in the configuration selects one private address of this machine,
//! so that cluster ports are never exposed to the Internet by default.

use jaco_model::name::ENTRY_LABEL_SUFFIX;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::Duration;

/// Allows for the retransmissions of a lost SYN after 1 s and 3 s.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The listen and advertised addresses of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Listen address of the join API.
    pub api: SocketAddr,
    /// Listen address of the peer transport.
    pub peer: SocketAddr,
    /// Advertised `host:port` of the join API.
    pub public_api: String,
    /// Advertised `host:port` of the peer transport.
    pub public_peer: String,
}

/// The reasons on this host for which peers cannot reach its listen addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressFaults {
    /// A listen address that the host lacks.
    pub missing: Option<IpAddr>,
    /// The interface with the address for peers, if it is down or has no carrier.
    pub unplugged: Option<String>,
}

impl Addresses {
    /// The addresses of a node that no peer can reach: free ports on loopback.
    pub(crate) const UNADVERTISED: Addresses = {
        let any_port = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
        Addresses {
            api: any_port,
            peer: any_port,
            public_api: String::new(),
            public_peer: String::new(),
        }
    };

    pub fn are_advertised(&self) -> bool {
        !self.public_peer.is_empty()
    }

    /// Returns true if both listen addresses are still assigned to this host.
    pub(crate) fn are_assigned(&self) -> bool {
        self.faults().missing.is_none()
    }

    /// Compares the listen addresses with one listing of the host's interfaces.
    pub(crate) fn faults(&self) -> AddressFaults {
        let here = assigned_addresses();
        // Every host has loopback, so an empty list is a failed reading.
        if here.is_empty() {
            return AddressFaults::default();
        }
        let find = |ip: IpAddr| here.iter().find(|assigned| assigned.ip == ip);
        let own = [self.peer.ip(), self.api.ip()];
        let unplugged = find(self.peer.ip()).filter(|assigned| !assigned.has_carrier);
        AddressFaults {
            missing: own.into_iter().find(|ip| !ip.is_loopback() && find(*ip).is_none()),
            unplugged: unplugged.map(|assigned| assigned.interface.clone()),
        }
    }

    /// Returns the WireGuard endpoints and host addresses that `public_peer` does not state
    /// literally. `endpoint` is the value of `wireguard.endpoint`. Blocks, and fails if a name does
    /// not resolve.
    pub fn locate(
        &self,
        endpoint: &str,
        port: u16,
    ) -> io::Result<(Vec<SocketAddr>, Vec<Ipv4Addr>)> {
        let advertised_ip = self.public_peer.parse::<SocketAddr>().ok().map(|at| at.ip());
        let mut others: BTreeSet<_> = host_ipv4_addresses().collect();
        let mut endpoints = if endpoint.is_empty() { Vec::new() } else { look_up(endpoint)? };
        if advertised_ip.is_none() {
            // Many hosts resolve their own name to loopback, so the listening address comes last.
            for at in look_up(&self.public_peer)?.into_iter().chain([self.peer]) {
                endpoints.push(SocketAddr::new(at.ip(), port));
                if let IpAddr::V4(ip) = at.ip() {
                    others.insert(ip);
                }
            }
        }
        endpoints.dedup();
        Ok((
            endpoints,
            others.into_iter().filter(|ip| advertised_ip != Some((*ip).into())).collect(),
        ))
    }
}

/// Resolves `host:port`, dropping loopback. The result is sorted, so that DNS round-robin does not
/// change it.
fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let found: BTreeSet<_> = name.to_socket_addrs()?.collect();
    Ok(found.into_iter().filter(|at| !at.ip().is_loopback()).collect())
}

/// An error selecting the listen addresses.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The host has only public addresses, and none is configured.
    #[error(
        "this host has no private address; set listen_addr and cluster_addr (and advertise_addr, \
         if others reach it by another one)"
    )]
    NoPrivate,
    /// A name does not resolve.
    #[error("{key}: {value} is not an address of this host")]
    Unknown {
        /// The configuration key.
        key: &'static str,
        value: String,
    },
}

/// Resolves `listen_addr`, `cluster_addr` and `advertise_addr`. An unspecified host becomes
/// `preferred`, as long as the machine has that address.
pub fn resolve(
    listen: &str,
    cluster: &str,
    advertise: &str,
    preferred: Option<IpAddr>,
) -> Result<Addresses, Error> {
    let api = listen_address("listen_addr", listen, preferred)?;
    let peer = listen_address("cluster_addr", cluster, preferred)?;
    let public = |at: SocketAddr| match advertise {
        "" => at.to_string(),
        host if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{}", at.port()),
        host => format!("{host}:{}", at.port()),
    };
    Ok(Addresses { api, peer, public_api: public(api), public_peer: public(peer) })
}

/// Returns the source address of the route to `peer`, over IPv4 if there is one. May block on name
/// resolution.
pub(crate) fn source_ip_for(peer: &str) -> Option<IpAddr> {
    let mut addresses = Vec::from_iter(peer.to_socket_addrs().ok()?);
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.into_iter().find_map(|address| {
        let any: IpAddr = if address.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        // Connecting a UDP socket selects a route without sending a packet.
        socket.connect(address).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

/// Checks that `address` accepts a TCP connection, and returns this host's address on it.
pub async fn connect(address: &str) -> Result<IpAddr, String> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address));
    let stream = stream.await.map_err(|_| "no answer".to_owned())?;
    stream
        .and_then(|stream| stream.local_addr())
        .map(|at| at.ip())
        .map_err(|error| error.to_string())
}

/// Returns the addresses of this host that other hosts might reach.
pub fn host_addresses() -> Vec<IpAddr> {
    external(&lasting_interfaces()).map(|(_, ip)| ip).collect()
}

/// Returns the addresses that a node may select, with their interfaces, the best first.
pub(crate) fn private_addresses() -> Vec<(String, IpAddr)> {
    let all = lasting_interfaces();
    let ranked = external(&all).filter_map(|(name, ip)| Some((rank(ip)?, name.clone(), ip)));
    BTreeSet::from_iter(ranked).into_iter().map(|(_, name, ip)| (name, ip)).collect()
}

/// Returns true if the kernel refuses to bind `at` because the host lacks that address.
pub(crate) fn is_foreign(mut at: SocketAddr) -> bool {
    at.set_port(0);
    UdpSocket::bind(at).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Returns the port of a configured address that leaves the choice of its host to the daemon.
pub(crate) fn automatic_port(configured: &str) -> Option<u16> {
    let at: SocketAddr = configured.parse().ok()?;
    at.ip().is_unspecified().then_some(at.port())
}

fn host_ipv4_addresses() -> impl Iterator<Item = Ipv4Addr> {
    host_addresses().into_iter().filter_map(|ip| match ip {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    })
}

/// Returns `at`, or for a wildcard the addresses of its family that other hosts might reach.
pub(crate) fn expand_wildcard(at: SocketAddr) -> Vec<SocketAddr> {
    let is_routable = |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if !ip.is_loopback() && !ip.is_unicast_link_local());
    let ips: Vec<IpAddr> = match at.ip() {
        ip if !ip.is_unspecified() => vec![ip],
        IpAddr::V4(_) => host_ipv4_addresses().map(IpAddr::V4).collect(),
        IpAddr::V6(_) => interfaces().into_iter().map(|(_, ip)| ip).filter(is_routable).collect(),
    };
    ips.into_iter().map(|ip| SocketAddr::new(ip, at.port())).collect()
}

fn listen_address(
    key: &'static str,
    value: &str,
    preferred: Option<IpAddr>,
) -> Result<SocketAddr, Error> {
    let unknown = || Error::Unknown { key, value: value.to_owned() };
    let found = value.to_socket_addrs().ok().and_then(|mut found| found.next());
    let at = found.ok_or_else(unknown)?;
    if !at.ip().is_unspecified() {
        return Ok(at);
    }
    let ip = choose(&lasting_interfaces(), preferred).ok_or(Error::NoPrivate)?;
    Ok(SocketAddr::from((ip, at.port())))
}

/// `IFA_F_TEMPORARY`, and `IFA_F_NODAD | IFA_F_DEPRECATED`, which the entry's IPv6 address has.
const TEMPORARY_FLAGS: u32 = 0x01;
const ENTRY_FLAGS: u32 = 0x22;

struct AssignedAddress {
    interface: String,
    ip: IpAddr,
    has_carrier: bool,
}

/// Returns the addresses of the interfaces, without those of the entry, which move.
fn assigned_addresses() -> Vec<AssignedAddress> {
    let Ok(found) = getifaddrs() else { return Vec::new() };
    let entry = ipv6_addresses_with(ENTRY_FLAGS);
    found
        .filter(|interface| !interface.interface_name.ends_with(ENTRY_LABEL_SUFFIX))
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|at| IpAddr::V4(at.ip()));
            let ip = v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?;
            let has_carrier = interface.flags.contains(InterfaceFlags::IFF_RUNNING);
            Some(AssignedAddress { interface: interface.interface_name, ip, has_carrier })
        })
        .filter(|assigned| !entry.contains(&assigned.ip))
        .collect()
}

/// Returns each assigned address with the name of its interface.
fn interfaces() -> Vec<(String, IpAddr)> {
    assigned_addresses().into_iter().map(|assigned| (assigned.interface, assigned.ip)).collect()
}

/// Like [`interfaces`], without the temporary IPv6 addresses of RFC 8981, which expire within days.
fn lasting_interfaces() -> Vec<(String, IpAddr)> {
    let temporary = ipv6_addresses_with(TEMPORARY_FLAGS);
    interfaces().into_iter().filter(|(_, ip)| !temporary.contains(ip)).collect()
}

fn ipv6_addresses_with(flags: u32) -> Vec<IpAddr> {
    let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    table.lines().filter_map(|line| address_with(flags, line)).collect()
}

/// Returns the address in a line of `/proc/net/if_inet6`, if it has all the `wanted` flags.
fn address_with(wanted: u32, line: &str) -> Option<IpAddr> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let [address, _, _, _, flags, ..] = columns[..] else { return None };
    let has_flags = u32::from_str_radix(flags, 16).ok()? & wanted == wanted;
    let address = Ipv6Addr::from(u128::from_str_radix(address, 16).ok()?);
    has_flags.then_some(address.into())
}

/// Name prefixes of host-internal interfaces, such as those of container engines and JACO.
const INTERNAL: [&str; 7] = ["lo", "docker", "br-", "veth", "virbr", "jaco", "wg-jaco"];

/// Picks a private address: `preferred`, else RFC 1918 before RFC 6598 before link-local before a
/// unique local IPv6 address. Ties are broken by interface name.
fn choose(interfaces: &[(String, IpAddr)], preferred: Option<IpAddr>) -> Option<IpAddr> {
    let ranked = external(interfaces)
        .filter_map(|(name, ip)| Some((preferred != Some(ip), rank(ip)?, name, ip)));
    ranked.min().map(|(.., ip)| ip)
}

/// Returns the addresses of all interfaces that are not host-internal. Link-local IPv6 addresses are
/// left out, because they need a scope.
fn external(interfaces: &[(String, IpAddr)]) -> impl Iterator<Item = (&String, IpAddr)> {
    interfaces.iter().filter_map(|(name, ip)| match ip {
        _ if INTERNAL.iter().any(|prefix| name.starts_with(prefix)) => None,
        IpAddr::V6(ip) if ip.is_unicast_link_local() => None,
        _ => Some((name, *ip)),
    })
}

pub(crate) fn is_private(ip: IpAddr) -> bool {
    rank(ip).is_some()
}

/// Ranks an address, lowest first, or returns `None` if it is public. 100.64.0.0/10 is the shared
/// address space of RFC 6598, which VPNs such as Tailscale use.
fn rank(ip: IpAddr) -> Option<u8> {
    let ip = match ip {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) => return ip.is_unique_local().then_some(3),
    };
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
        let IpAddr::V4(ip) = choose(&all, None)? else { panic!("no interface has IPv6") };
        Some(ip.octets())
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
    fn configured_addresses_are_used() {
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
            assert_eq!(choose(&all, Some(preferred)), Some(chosen));
        }
        assert_eq!(source_ip_for("127.0.0.1:7000"), Some(Ipv4Addr::LOCALHOST.into()));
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

    #[test]
    fn a_unique_local_address_is_chosen_last() {
        let chosen = |addresses: &[&str]| {
            let all = addresses.iter().map(|text| ("eth0".to_owned(), text.parse().unwrap()));
            choose(&Vec::from_iter(all), None).map(|ip| ip.to_string())
        };
        assert_eq!(chosen(&["fe80::1", "2001:db8::1", "fd00::7"]).as_deref(), Some("fd00::7"));
        assert_eq!(chosen(&["fd00::7", "100.64.0.7"]).as_deref(), Some("100.64.0.7"));
        assert_eq!(chosen(&["fe80::1", "2001:db8::1"]), None);
        assert_eq!(source_ip_for("[::1]:7000"), Some(Ipv6Addr::LOCALHOST.into()));
    }

    #[test]
    fn a_temporary_address_and_the_entry_are_known_by_their_flags() {
        let line = |flags| format!("fd000000000000000000000000000007 02 40 00 {flags}     eth0");
        assert_eq!(address_with(TEMPORARY_FLAGS, &line("01")), "fd00::7".parse().ok());
        assert_eq!(address_with(TEMPORARY_FLAGS, &line("80")), None);
        assert_eq!(address_with(ENTRY_FLAGS, &line("22")), "fd00::7".parse().ok());
        assert_eq!(address_with(ENTRY_FLAGS, &line("82")), None, "an own address without DAD");
    }
}
