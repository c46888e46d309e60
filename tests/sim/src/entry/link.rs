//! The link of the entry's address: the addresses in the kernels, ARP and NDP, and a visitor.
//!
//! The link can split into two sides. The visitor and a stranger are on the first. The visitor never
//! asks the link, so it follows the address only through announcements.

use super::{entry_addresses, is_entry_routed, tally_entry, tell_entry};
use crate::bug::Bug;
use crate::event::HostId;
use crate::queue::{MILLI, Micros};
use crate::world::World;
use ipnet::IpNet;
use jaco_entry_core::{Binding, HostNetwork, Input, Interface, LIFETIME, Mac, Packet, PacketKind};
use jaco_kit_core::{Mono, OpId};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const STRANGER_MAC: Mac = Mac([2, 0, 0, 0, 0, 0xff]);

/// A host that has answered for less than this may have begun after the last probe.
const PROBING_TIME: Micros = 1_500 * MILLI;

/// The parts of the link that belong to no host of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The address that another host has, and the time at which it took it.
    pub(super) stranger: Option<(IpAddr, Micros)>,
    /// The hosts to which the visitor's packets go: its neighbour cache, or the provider's routes.
    pub(super) next_hops: BTreeMap<IpAddr, HostId>,
    /// The gateway of the hosts, which is beside the visitor.
    pub(crate) gateway: Option<Ipv4Addr>,
    silent_since: Option<Micros>,
}

/// A host's interface on the link. Its addresses outlast a daemon, but not the host.
#[derive(Debug, Default)]
pub(crate) struct Port {
    pub(crate) addresses: BTreeMap<IpAddr, Assigned>,
    pub(super) listened: Vec<Binding>,
    pub(super) is_unplugged: bool,
    /// True on the second side of a split link.
    pub(super) is_split_off: bool,
    /// The last change of the two above, or the end of a freeze.
    pub(super) changed_at: Micros,
    /// The whole machine stands still until then.
    pub(super) frozen_until: Micros,
}

/// An address of the entry in a kernel.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Assigned {
    pub(super) since: Micros,
    expires: Mono,
}

/// Returns true if the link keeps two nodes from reaching each other.
pub(crate) fn is_parted_by_link(world: &World, from: HostId, to: HostId) -> bool {
    let shares_link = world.entry.as_ref().is_some_and(|scenario| scenario.shares_link);
    shares_link && from != to && !are_linked(world, from, to)
}

fn are_linked(world: &World, one: HostId, other: HostId) -> bool {
    let (one, other) = (&world.host(one).port, &world.host(other).port);
    !one.is_unplugged && !other.is_unplugged && one.is_split_off == other.is_split_off
}

/// Returns the other hosts whose kernels get the frames of `host`.
pub(super) fn neighbours(world: &World, host: HostId) -> Vec<HostId> {
    let mut others = world.host_ids();
    others.retain(|other| {
        *other != host && are_linked(world, host, *other) && !is_frozen(world, *other)
    });
    others
}

pub(super) fn is_beside_visitor(world: &World, host: HostId) -> bool {
    let port = &world.host(host).port;
    !port.is_unplugged && !port.is_split_off && !is_frozen(world, host)
}

pub(super) fn is_frozen(world: &World, host: HostId) -> bool {
    world.host(host).port.frozen_until > world.now
}

pub(super) fn has_address(world: &World, host: HostId, address: IpAddr) -> bool {
    world.host(host).port.addresses.contains_key(&address)
}

/// Sends the host's network to its core.
pub(super) fn report_host(world: &mut World, host: HostId) {
    let port = &world.host(host).port;
    let number = host.address().octets()[3];
    let ipv6 = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, number.into());
    let interface = Interface {
        index: 2,
        name: "eth0".to_owned(),
        mac: Some(mac_of(host)),
        has_carrier: !port.is_unplugged,
        has_default_route: true,
        gateway: world.link.gateway,
        addresses: vec![
            IpNet::new_assert(host.address().into(), 24),
            IpNet::new_assert(ipv6.into(), 64),
        ],
        assigned: port.addresses.keys().copied().collect(),
    };
    let network = HostNetwork { interfaces: vec![interface], sources: Vec::new() };
    tell_entry(world, host, Input::HostChanged(network));
}

pub(super) fn ping_uplink(world: &mut World, host: HostId, op: OpId) {
    let result = if is_beside_visitor(world, host) { Ok(()) } else { Err("no answer".to_owned()) };
    tell_entry(world, host, Input::Finished { op, result });
}

/// Sends a request. Kernels answer it, with or without a daemon.
pub(super) fn ask_link(world: &mut World, host: HostId, address: IpAddr, sender: Option<Ipv4Addr>) {
    if world.plan.bug == Some(Bug::UnaskedAddress) {
        return;
    }
    if address.is_ipv4() && sender.is_none() {
        let probe = Packet { kind: PacketKind::Probe, address, from: mac_of(host) };
        broadcast(world, neighbours(world, host), probe);
    }
    for (from, _) in answers_to(world, host, address) {
        broadcast(world, [host], Packet { kind: PacketKind::Answer, address, from });
    }
}

/// Returns the hosts that answer `host` for an address, each with the time since which it would.
fn answers_to(world: &World, host: HostId, address: IpAddr) -> Vec<(Mac, Micros)> {
    let mut answers = Vec::new();
    for other in neighbours(world, host) {
        let port = &world.host(other).port;
        if let Some(assigned) = port.addresses.get(&address) {
            answers.push((mac_of(other), assigned.since.max(port.changed_at)));
        }
    }
    if let Some((taken, since)) = world.link.stranger
        && taken == address
        && is_beside_visitor(world, host)
    {
        answers.push((STRANGER_MAC, since));
    }
    answers
}

fn broadcast(world: &mut World, receivers: impl IntoIterator<Item = HostId>, packet: Packet) {
    for host in receivers {
        let listened = &world.host(host).port.listened;
        let is_deaf = world.plan.bug == Some(Bug::DeafHolder)
            && packet.kind == PacketKind::Answer
            && has_address(world, host, packet.address);
        if listened.iter().any(|binding| binding.address == packet.address) && !is_deaf {
            tell_entry(world, host, Input::Received(packet));
        }
    }
}

pub(super) fn assign_address(world: &mut World, host: HostId, address: IpAddr, announces: bool) {
    let is_new = !has_address(world, host, address);
    if is_new && !is_entry_routed(world) {
        check_unanswered(world, host, address);
    }
    let expires = world.clock(host).mono.plus(LIFETIME);
    let new = Assigned { since: world.now, expires };
    world.host_mut(host).port.addresses.entry(address).or_insert(new).expires = expires;
    if is_new {
        report_host(world, host);
    }
    if announces {
        let announcement = Packet { kind: PacketKind::Answer, address, from: mac_of(host) };
        broadcast(world, neighbours(world, host), announcement);
        if is_beside_visitor(world, host) {
            world.link.next_hops.insert(address, host);
        }
    }
    note_silence(world);
}

/// Invariant 296, for an address that is being added.
fn check_unanswered(world: &mut World, host: HostId, address: IpAddr) {
    let changed_at = world.host(host).port.changed_at;
    for (other, since) in answers_to(world, host, address) {
        if world.now > since.max(changed_at) + PROBING_TIME {
            world.violate(format!("invariant 296: {host} adds {address} while {other} answers"));
        }
    }
}

pub(super) fn expire_addresses(world: &mut World, host: HostId) {
    if world.plan.bug == Some(Bug::EndlessAddress) {
        return;
    }
    let now = world.clock(host).mono;
    let addresses = world.host(host).port.addresses.clone();
    remove_addresses(world, host, |address| addresses[&address].expires <= now);
}

pub(super) fn remove_addresses(world: &mut World, host: HostId, is_meant: impl Fn(IpAddr) -> bool) {
    let addresses = &mut world.host_mut(host).port.addresses;
    if addresses.extract_if(.., |address, _| is_meant(*address)).count() > 0 {
        report_host(world, host);
        note_silence(world);
    }
}

pub(super) fn set_unplugged(world: &mut World, host: HostId, is_unplugged: bool) {
    let port = &mut world.hosts[host.0].port;
    if port.is_unplugged != is_unplugged {
        port.is_unplugged = is_unplugged;
        port.changed_at = port.changed_at.max(world.now);
        report_host(world, host);
    }
}

pub(super) fn set_split_off(world: &mut World, host: HostId, is_split_off: bool) {
    let port = &mut world.hosts[host.0].port;
    if port.is_split_off != is_split_off {
        port.is_split_off = is_split_off;
        port.changed_at = port.changed_at.max(world.now);
    }
}

/// Lets a stranger take and announce an address without asking.
pub(super) fn add_stranger(world: &mut World, address: IpAddr) {
    world.link.stranger = Some((address, world.now));
    world.link.next_hops.remove(&address);
    let mut receivers = world.host_ids();
    receivers.retain(|host| is_beside_visitor(world, *host));
    broadcast(world, receivers, Packet { kind: PacketKind::Answer, address, from: STRANGER_MAC });
}

/// Measures the visitor's wait. Call it after each change that may begin or end one.
pub(super) fn note_silence(world: &mut World) {
    if let Some(since) = world.link.silent_since {
        let silence_ms = (world.now - since).div_ceil(MILLI);
        tally_entry(world, |tally| {
            tally.longest_silence_ms = tally.longest_silence_ms.max(silence_ms);
        });
    }
    let answers = |address: IpAddr| {
        let next_hop = world.link.next_hops.get(&address);
        next_hop.is_some_and(|&host| {
            has_address(world, host, address) && is_beside_visitor(world, host)
        })
    };
    if entry_addresses(world).into_iter().all(answers) {
        world.link.silent_since = None;
    } else {
        world.link.silent_since.get_or_insert(world.now);
    }
}

fn mac_of(host: HostId) -> Mac {
    Mac([2, 0, 0, 0, 0, host.address().octets()[3]])
}
