//! The nftables sets and maps, which hold all parts of a policy that change at run time.

use crate::policy::{Policy, ScopeBlocks};
use crate::types::{Element, Field, Ruleset, Set, at_interface, pair};
use jaco_model::request_hold::MAX_HOLD;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const CROSS_BRIDGE: &str = "strays";
pub(crate) const EGRESS_EXCEPTIONS: &str = "open";
pub(crate) const NODE_ADDR: &str = "node_addr";
pub(crate) const CONTROL_PORTS: &str = "control_ports";
pub(crate) const BRIDGE_GW: &str = "bridge_gw";
/// Name of the set of published TCP ports.
pub const PUBLISHED_TCP: &str = "published_tcp";
/// Name of the set of published UDP ports.
pub const PUBLISHED_UDP: &str = "published_udp";
pub(crate) const PRIVATE_TCP: &str = "private_tcp";
pub(crate) const HOST_PORTS: &str = "host_ports";

pub(crate) const DELAYED_SLOTS: &str = "delayed_slots";
pub(crate) const SLOT_TARGETS: &str = "slot_targets";
pub(crate) const SLOT_SOURCES: &str = "slot_sources";

/// Returns true if `set` is a map, whose elements are a key followed by an IPv4 address.
pub fn is_map(set: &str) -> bool {
    [SLOT_TARGETS, SLOT_SOURCES].contains(&set)
}

/// Returns the time after which the kernel removes an element of `set`, also without a daemon.
pub fn element_timeout(set: &str) -> Option<Duration> {
    (set == DELAYED_SLOTS).then_some(MAX_HOLD)
}

/// Removes the elements with a timeout that `found` lacks. Their absence is no drift.
pub(crate) fn forget_expired(installed: &mut Ruleset, found: &Ruleset) {
    for (name, set) in &mut installed.sets {
        if element_timeout(name).is_some()
            && let Some(left) = found.sets.get(name)
        {
            set.elements.retain(|element| left.elements.contains(element));
        }
    }
}

/// Returns the name of the set of allowed (source block, destination block) pairs.
pub(crate) fn allow(len: u8) -> String {
    format!("allow_{len}")
}

/// Parses the prefix length from a name that [`allow`] returned.
pub(crate) fn allow_len(name: &str) -> Option<u8> {
    name.strip_prefix("allow_")?.parse().ok()
}

/// Returns the name of the set that holds [`Policy::cross_network`].
pub(crate) fn cross_network(len: u8) -> String {
    format!("detours_{len}")
}

/// Parses the prefix length from a name that [`cross_network`] returned.
pub(crate) fn cross_network_len(name: &str) -> Option<u8> {
    name.strip_prefix("detours_")?.parse().ok()
}

/// Returns the name of the set of (bridge, block) pairs.
pub(crate) fn bridge_src(len: u8) -> String {
    format!("bridge_src_{len}")
}

/// Returns the name of the set of internal blocks, which cannot reach beyond the pool.
pub(crate) fn no_egress(len: u8) -> String {
    format!("no_egress_{len}")
}

/// Builds all sets. Sets that contain blocks exist once per prefix length.
pub(crate) fn build(policy: &Policy, lengths: &[u8]) -> BTreeMap<String, Set> {
    let mut sets = BTreeMap::new();
    let mut add = |name: &str, fields: &[Field], elements: BTreeSet<Element>| {
        sets.insert(name.to_owned(), Set { fields: fields.to_vec(), elements });
    };
    let pairs = [Field::Address, Field::Address];
    let at_bridge = [Field::Interface, Field::Address];
    for &len in lengths {
        let of_length = policy.bridges.iter().filter(|(_, bridge)| bridge.block.len() == len);
        let sources = of_length.clone();
        let sources = sources.map(|(name, bridge)| at_interface(name, bridge.block.base()));
        let closed = of_length.filter(|(_, bridge)| bridge.internal);
        let closed = closed.map(|(_, bridge)| bridge.block.base().octets().to_vec());
        add(&allow(len), &pairs, allowed(&policy.scopes, len));
        let crossing = policy.cross_network.iter().filter(|(_, block)| block.len() == len);
        let crossing = crossing.map(|(address, block)| pair(*address, block.base()));
        add(&cross_network(len), &pairs, crossing.collect());
        add(&bridge_src(len), &at_bridge, sources.collect());
        add(&no_egress(len), &[Field::Address], closed.collect());
    }
    let gateways = policy.bridges.iter().map(|(name, bridge)| at_interface(name, bridge.gateway));
    add(BRIDGE_GW, &at_bridge, gateways.collect());
    let cross_bridge =
        policy.cross_bridge.iter().map(|(bridge, address)| at_interface(bridge, *address));
    add(CROSS_BRIDGE, &at_bridge, cross_bridge.collect());
    let targets = policy.slot_targets.iter().map(|(slot, target)| pair(*slot, *target));
    add(SLOT_TARGETS, &[Field::Address], targets.collect());
    let sources = policy
        .slot_sources
        .iter()
        .map(|((bridge, own), slot)| [&at_interface(bridge, *own)[..], &slot.octets()].concat());
    add(SLOT_SOURCES, &at_bridge, sources.collect());
    let addresses = |from: &BTreeSet<std::net::Ipv4Addr>| {
        from.iter().map(|address| address.octets().to_vec()).collect()
    };
    add(DELAYED_SLOTS, &[Field::Address], addresses(&policy.delayed_slots));
    add(EGRESS_EXCEPTIONS, &[Field::Address], addresses(&policy.egress_exceptions));
    add(NODE_ADDR, &[Field::Address], addresses(&policy.node_addresses));
    let ports =
        |from: &BTreeSet<u16>| from.iter().map(|port| port.to_be_bytes().to_vec()).collect();
    add(CONTROL_PORTS, &[Field::Port], ports(&policy.control_ports));
    add(HOST_PORTS, &[Field::Port], ports(&policy.host_ports));
    add(PRIVATE_TCP, &[Field::Port], ports(&policy.private_tcp));
    add(PUBLISHED_TCP, &[Field::Port], ports(&policy.published_tcp));
    add(PUBLISHED_UDP, &[Field::Port], ports(&policy.published_udp));
    sets
}

/// Pairs the local block of each scope with itself and, in both directions, with the remote blocks.
fn allowed(scopes: &BTreeSet<ScopeBlocks>, len: u8) -> BTreeSet<Element> {
    let mut elements = BTreeSet::new();
    for scope in scopes.iter().filter(|scope| scope.local.len() == len) {
        let local = scope.local.base();
        elements.insert(pair(local, local));
        // All blocks of a scope have the same length. The mask would be wrong for any other.
        for remote in scope.remote.iter().filter(|block| block.len() == len) {
            elements.insert(pair(local, remote.base()));
            elements.insert(pair(remote.base(), local));
        }
    }
    elements
}
