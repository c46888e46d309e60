//! Finds the addresses and the interface at which visitors reach this node, and the hosts to ping.

use crate::settings::PINGED_NODES_MAX;
use crate::{HostNetwork, Interface, Settings};
use jaco_model::NodeId;
use jaco_model::entity::Uplink;
use jaco_queries::entry_address;
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Returns the entry's addresses, or else the node's public ones.
pub(crate) fn visited_addresses(
    state: &State,
    settings: &Settings,
    host: &HostNetwork,
) -> BTreeSet<IpAddr> {
    match entry_address(state) {
        Some(address) => address.all().collect(),
        None => settings.describe(host).public,
    }
}

/// Returns the interface at which visitors arrive, or `None` if the node offers them none.
pub(crate) fn uplink_of<'a>(
    state: &State,
    settings: &Settings,
    host: &'a HostNetwork,
    stored: Option<&Uplink>,
) -> Option<&'a Interface> {
    let interfaces = || host.interfaces.iter();
    let routed = interfaces().find(|interface| interface.has_default_route);
    // Network managers remove the addresses and routes of an interface that has lost its carrier.
    let lost = interfaces().find(|interface| {
        !interface.has_carrier && stored.is_some_and(|stored| stored.interface == interface.name)
    });
    if let Some(address) = entry_address(state) {
        return host.interface_for(address.ipv4, settings.has_command()).or(lost);
    }
    match visited_addresses(state, settings, host).first() {
        // No interface has the public address of a host behind NAT.
        Some(public) => host.owner_of(*public).or(routed).or(lost),
        None => lost,
    }
}

/// Returns the gateway, or else some nodes on the link. The addresses of members are left out,
/// because failure detection probes those.
pub(crate) fn ping_targets(state: &State, me: &NodeId, uplink: &Interface) -> Vec<Ipv4Addr> {
    if let Some(gateway) = uplink.gateway {
        return vec![gateway];
    }
    let mut targets = Vec::new();
    for node in state.nodes.values().filter(|node| node.id != *me && state.is_alive(&node.id)) {
        let Some(report) = state.entry_report(&node.id) else { continue };
        let Ok(member) = node.facts.address.parse::<SocketAddr>() else { continue };
        for link in report.host.links.iter().filter(|link| link.address.addr() != member.ip()) {
            if let IpAddr::V4(address) = link.address.addr()
                && uplink.own_address_beside(address).is_some_and(|own| own != address)
            {
                targets.push(address);
            }
        }
    }
    targets.truncate(PINGED_NODES_MAX);
    targets
}
