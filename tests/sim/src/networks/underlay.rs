//! The hosts' addresses on a LAN and a VPN, and the packets and connections that arrive there.
//!
//! A blocked direction of the mesh drops packets. One of the daemons prevents connections, and lets
//! the replies on the opposite ones pass, as a firewall does.

use crate::event::HostId;
use crate::world::World;
use jaco_membership_core::KeptAddress;
use jaco_model::entity::PathTraffic;
use std::net::{IpAddr, Ipv4Addr};

const LAN_INTERFACE: &str = "eth0";
const VPN_INTERFACE: &str = "vpn0";

pub(super) const PEER_PORT: u16 = 7001;
const API_PORT: u16 = 7000;

/// The addresses of one host.
#[derive(Debug)]
pub(crate) struct Addresses {
    pub(super) lan: Ipv4Addr,
    /// False while `lan` is missing.
    pub(super) has_lan: bool,
    vpn: Option<IpAddr>,
    /// The address in the data directory, on which the daemon starts.
    pub(super) kept: KeptAddress,
}

impl Addresses {
    pub(crate) fn new(lan: Ipv4Addr) -> Addresses {
        let kept = KeptAddress::new(LAN_INTERFACE.to_owned(), lan.into());
        Addresses { lan, has_lan: true, vpn: None, kept }
    }

    pub(super) fn join_vpn(&mut self) {
        self.vpn = Some(Ipv4Addr::new(100, 64, 0, self.lan.octets()[3]).into());
    }

    /// Moves to the other half of the LAN. A second change restores the first address.
    pub(super) fn renumber(&mut self) {
        self.lan = Ipv4Addr::from_bits(self.lan.to_bits() ^ 0x80);
    }

    /// Returns the advertised `host:port` of the peer transport.
    pub(crate) fn peer(&self) -> String {
        format!("{}:{PEER_PORT}", self.kept.ip)
    }

    /// The same for the join API.
    pub(crate) fn api(&self) -> String {
        format!("{}:{API_PORT}", self.kept.ip)
    }

    pub(crate) fn has(&self, ip: IpAddr) -> bool {
        [self.on_lan(), self.vpn].contains(&Some(ip))
    }

    /// Returns the addresses after the names of their interfaces, the best first.
    pub(super) fn present(&self) -> Vec<(String, IpAddr)> {
        let all = [(LAN_INTERFACE, self.on_lan()), (VPN_INTERFACE, self.vpn)];
        all.into_iter().filter_map(|(name, ip)| Some((name.to_owned(), ip?))).collect()
    }

    fn on_lan(&self) -> Option<IpAddr> {
        self.has_lan.then_some(IpAddr::V4(self.lan))
    }
}

/// Returns true if the scenario keeps some daemon from connecting to another.
pub(crate) fn is_any_parted(world: &World) -> bool {
    world.networks.is_some() && parted_pair(world).is_some()
}

/// Returns a daemon, and a peer to which it cannot connect.
pub(super) fn parted_pair(world: &World) -> Option<(HostId, HostId)> {
    let ids = || world.hosts.iter().map(|host| host.id);
    let mut pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
    pairs.find(|(from, to)| !connects(world, *from, *to))
}

/// Returns true if a daemon gets through to a peer at the address in its roster.
pub(crate) fn connects(world: &World, from: HostId, to: HostId) -> bool {
    let (Some(process), Some(peer)) = (world.host(from).running(), &world.host(to).node) else {
        return false;
    };
    let dialled = process.peer_port.dialled.get(peer);
    from == to || dialled.is_some_and(|ip| connects_at(world, from, to, *ip))
}

/// Returns true if a connection to `ip` leads to the peer port of `to`.
pub(super) fn connects_at(world: &World, from: HostId, to: HostId, ip: IpAddr) -> bool {
    let server = world.host(to);
    let listens = server.addresses.kept.ip == ip
        || server.running().is_some_and(|process| process.peer_port.further.contains(&ip));
    listens && arrives_from(world, (from, to), ip, PathTraffic::Control).is_some()
}

/// Returns the source address with which a packet for `ip` arrives at `to`, if it does.
pub(crate) fn arrives_from(
    world: &World,
    (from, to): (HostId, HostId),
    ip: IpAddr,
    traffic: PathTraffic,
) -> Option<IpAddr> {
    let sender = &world.host(from).addresses;
    let receiver = &world.host(to).addresses;
    let Some(scenario) = &world.networks else {
        return world.reaches(from, to).then_some(sender.kept.ip);
    };
    if !receiver.has(ip) || scenario.script.blocks(from, to, traffic) {
        return None;
    }
    let uses_vpn = receiver.vpn == Some(ip) || (!sender.has_lan && scenario.has_subnet_router);
    if uses_vpn { sender.vpn } else { sender.on_lan() }
}
