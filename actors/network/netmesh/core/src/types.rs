//! Types for the desired ([`Mesh`]) and the observed ([`Installed`]) mesh configuration.

use crate::{InUse, PublicKey};
use ipnet::Ipv4Net;
use jaco_model::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// The desired mesh configuration of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mesh {
    /// This node's address in the mesh.
    pub address: Ipv4Addr,
    /// All container and mesh addresses. The whole pool is routed into the tunnel.
    pub pool: Ipv4Net,
    /// UDP port of the tunnel.
    pub port: u16,
    pub mtu: u16,
    /// The allowed IPs of the peers do not overlap.
    pub peers: BTreeMap<PublicKey, Peer>,
}

/// The desired configuration of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub node: NodeId,
    /// The peer's mesh address.
    pub address: Ipv4Addr,
    /// Candidate endpoints, best first.
    pub endpoints: Vec<SocketAddr>,
    /// WireGuard's allowed IPs: the peer's mesh address and its blocks, aggregated.
    pub allowed: BTreeSet<Ipv4Net>,
}

/// WireGuard's persistent keepalive interval, which keeps NAT mappings open.
pub const KEEPALIVE_SECONDS: u16 = 25;

/// The `rtm_protocol` value that identifies our routes.
pub const ROUTE_PROTOCOL: u8 = 201;

/// Metric of the unreachable route: almost the maximum, so it applies only without the tunnel
/// route.
pub const UNREACHABLE_METRIC: u32 = 4_294_967_294;

/// The mesh configuration as read from the kernel and the tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    /// The tunnel's interface; `None` when it is missing or not a tunnel of this node's key.
    pub device: Option<Device>,
    /// IPv4 addresses of the interface.
    pub addresses: BTreeSet<Ipv4Net>,
    /// Routes with [`ROUTE_PROTOCOL`].
    pub routes: BTreeSet<Route>,
    /// Values of the sysctls that exist in this kernel.
    pub sysctls: BTreeMap<Sysctl, u32>,
    pub peers: BTreeMap<PublicKey, InstalledPeer>,
    /// Smallest MTU of the routes to the peers; `None` if there is no route.
    pub underlay_mtu: Option<u32>,
    /// Prefixes that other interfaces of the host use.
    pub in_use: BTreeSet<InUse>,
}

/// The tunnel's interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device {
    /// UDP listen port.
    pub port: u16,
    pub mtu: u32,
    pub is_up: bool,
}

/// A peer as read from the tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledPeer {
    /// Current endpoint. WireGuard updates it when the peer roams.
    pub endpoint: Option<SocketAddr>,
    /// WireGuard's allowed IPs.
    pub allowed: BTreeSet<Ipv4Net>,
    /// Seconds between keepalives; 0 for none.
    pub keepalive_seconds: u16,
    /// Time since the last handshake; `None` without any.
    pub handshake_age: Option<Duration>,
    /// Bytes received.
    pub received: u64,
    /// Bytes sent.
    pub sent: u64,
}

/// A route that the mesh manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// Routes packets into the tunnel.
    Tunnel {
        to: Ipv4Net,
        /// Preferred source address for packets from this host.
        source: Ipv4Addr,
    },
    /// Rejects packets, so that they cannot leave unencrypted while the tunnel route is missing.
    Unreachable { to: Ipv4Net },
}

/// A sysctl that the mesh needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sysctl {
    /// Enables forwarding between interfaces.
    IpForward,
    /// Sets `rp_filter` to loose mode (RFC 3704).
    ReversePath,
    /// Disables ICMP redirects.
    SendRedirects,
    /// Disables IPv6 on the tunnel.
    DisableIpv6,
}

impl Sysctl {
    pub const ALL: [Sysctl; 4] =
        [Sysctl::IpForward, Sysctl::ReversePath, Sysctl::SendRedirects, Sysctl::DisableIpv6];

    /// Returns the required value.
    pub fn desired(self) -> u32 {
        match self {
            Sysctl::IpForward | Sysctl::DisableIpv6 => 1,
            Sysctl::ReversePath => 2,
            Sysctl::SendRedirects => 0,
        }
    }

    /// Returns the path below `/proc/sys`.
    pub fn path(self, interface: &str) -> String {
        match self {
            Sysctl::IpForward => "net/ipv4/ip_forward".to_owned(),
            Sysctl::ReversePath => format!("net/ipv4/conf/{interface}/rp_filter"),
            Sysctl::SendRedirects => format!("net/ipv4/conf/{interface}/send_redirects"),
            Sysctl::DisableIpv6 => format!("net/ipv6/conf/{interface}/disable_ipv6"),
        }
    }
}
