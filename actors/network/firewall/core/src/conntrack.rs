//! Selects the conntrack entries to delete when the firewall changes.
//!
//! Packets of an established connection bypass the policy. When access is revoked, the entries of
//! the affected connections must therefore be deleted too. The same applies to forbidden
//! connections that were opened while the table was missing or damaged.

use crate::build_rules::METADATA;
use crate::policy::Policy;
use crate::prefix::Prefix;
use crate::sets;
use crate::types::{Element, Field, Ruleset};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

const DNS_PORT: u16 = 53;

/// Selects conntrack entries for deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FlowFilter {
    /// Connections that `source` opened to `destination`.
    Between {
        source: Prefix,
        destination: Prefix,
        /// Destination port; `None` matches all.
        port: Option<u16>,
    },
    /// Connections that DNAT directed to this container address, which no longer exists.
    RedirectedTo(Ipv4Addr),
    /// Connections to the address of a container that the cluster has given up on another node. Their
    /// TCP clients are also [reset](crate::Resets), because that container does not close them.
    GivenUp(Ipv4Addr),
    /// Connections that this policy would not allow to be opened.
    Forbidden(Arc<Policy>),
}

/// A conntrack entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Address of the client.
    pub source: Ipv4Addr,
    /// Address of the server, after DNAT.
    pub destination: Ipv4Addr,
    /// Original destination port, if the protocol has ports.
    pub port: Option<u16>,
    /// Original destination address, if DNAT was applied.
    pub redirected_from: Option<Ipv4Addr>,
    /// True if source NAT was applied, as for all traffic that leaves the pool.
    pub masqueraded: bool,
}

impl FlowFilter {
    pub fn matches(&self, flow: &Flow) -> bool {
        match self {
            FlowFilter::Between { source, destination, port } => {
                source.contains(flow.source)
                    && destination.contains(flow.destination)
                    && port.is_none_or(|port| flow.port == Some(port))
            }
            FlowFilter::RedirectedTo(gone) => {
                flow.redirected_from.is_some() && flow.destination == *gone
            }
            FlowFilter::GivenUp(address) => flow.destination == *address,
            FlowFilter::Forbidden(policy) => !is_allowed(policy, flow),
        }
    }

    /// Returns true if the clients of the matching TCP connections are reset.
    pub const fn resets_clients(&self) -> bool {
        matches!(self, FlowFilter::GivenUp(_))
    }
}

/// Returns true if the firewall would accept this connection as a new one.
///
/// A false negative is harmless: it affects only connections without NAT, whose next packet
/// recreates the entry.
fn is_allowed(policy: &Policy, flow: &Flow) -> bool {
    let Flow { source, destination, port, .. } = *flow;
    let from_pool = policy.pool.contains(source);
    let to_pool = policy.pool.contains(destination);
    // DNAT of anything but a slot address belongs to a published port.
    let is_published =
        flow.redirected_from.is_some_and(|called| !policy.slot_targets.contains_key(&called));
    if is_published || !from_pool && !to_pool || policy.mesh.contains(source) {
        return true;
    }
    if !to_pool {
        // Egress is always masqueraded, so a flow without source NAT ends at this host.
        return flow.masqueraded && allows_egress(policy, flow);
    }
    if !from_pool || policy.mesh.contains(destination) {
        return false;
    }
    if let Some(bridge) = policy.bridges.values().find(|one| one.gateway == destination) {
        let is_open = |port| port == DNS_PORT || policy.host_ports.contains(&port);
        return bridge.block.contains(source) && port.is_none_or(is_open);
    }
    let is_cross_network =
        |(from, to): &(Ipv4Addr, Prefix)| *from == source && to.contains(destination);
    if policy.cross_network.iter().any(is_cross_network) {
        return true;
    }
    policy.scopes.iter().any(|scope| {
        let is_local = |address| scope.local.contains(address);
        let is_scope = |address| scope.remote.iter().any(|block| block.contains(address));
        is_local(source) && (is_local(destination) || is_scope(destination))
            || is_scope(source) && is_local(destination)
    })
}

fn allows_egress(policy: &Policy, flow: &Flow) -> bool {
    let to = flow.destination;
    let is_inside =
        policy.bridges.values().any(|one| one.internal && one.block.contains(flow.source))
            && !policy.egress_exceptions.contains(&flow.source);
    let is_control = policy.node_addresses.contains(&to)
        && flow.port.is_some_and(|port| policy.control_ports.contains(&port));
    !(is_inside || is_control || policy.block_metadata && to == METADATA)
}

/// Returns the connections to end when `after` replaces `before`. `after` was built from `policy`.
pub fn ended_flows(before: &Ruleset, after: &Ruleset, policy: &Policy) -> Vec<FlowFilter> {
    let mut ended = Vec::new();
    let between = |source, destination, port| FlowFilter::Between { source, destination, port };
    // Iterate over the old sets, because `after` lacks those of lengths that are no longer used.
    let lengths = before.sets.keys().filter_map(|name| Some((name, sets::allow_len(name)?)));
    for (name, len) in lengths {
        for element in removed(before, after, name) {
            if let Some((source, destination)) = addresses(&element) {
                ended.push(between(Prefix::new(source, len), Prefix::new(destination, len), None));
            }
        }
    }
    let lengths =
        before.sets.keys().filter_map(|name| Some((name, sets::cross_network_len(name)?)));
    for (name, len) in lengths {
        for element in removed(before, after, name) {
            if let Some((source, destination)) = addresses(&element) {
                let source = Prefix::host(source);
                let destination = Prefix::new(destination, len);
                ended.push(between(source, destination, None));
            }
        }
    }
    // Otherwise UDP packets and retransmitted SYNs would keep the stale DNAT entry alive.
    let gone = &containers(before) - &containers(after);
    ended.extend(gone.into_iter().map(FlowFilter::RedirectedTo));
    let gateways = policy.bridges.values().map(|bridge| bridge.gateway);
    let here: Vec<Ipv4Addr> = gateways.chain(policy.node_addresses.iter().copied()).collect();
    for element in removed(before, after, sets::HOST_PORTS) {
        let &[high, low] = element.as_slice() else { continue };
        let port = u16::from_be_bytes([high, low]);
        let to_host = |address| between(policy.pool, Prefix::host(address), Some(port));
        ended.extend(here.iter().copied().map(to_host));
    }
    ended
}

/// Returns the own addresses of the containers that have a slot address.
fn containers(ruleset: &Ruleset) -> BTreeSet<Ipv4Addr> {
    let elements = ruleset.sets.get(sets::SLOT_SOURCES).into_iter().flat_map(|set| &set.elements);
    elements
        .filter_map(|element| Some(addresses(element.get(Field::Interface.width()..)?)?.0))
        .collect()
}

fn removed(before: &Ruleset, after: &Ruleset, set: &str) -> Vec<Element> {
    let Some(old) = before.sets.get(set) else { return Vec::new() };
    let kept = after.sets.get(set).map(|set| &set.elements);
    let is_gone = |element: &&Element| kept.is_none_or(|kept| !kept.contains(*element));
    old.elements.iter().filter(is_gone).cloned().collect()
}

fn addresses(element: &[u8]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (first, second) = element.split_at_checked(4)?;
    Some((address(first)?, address(second)?))
}

fn address(bytes: &[u8]) -> Option<Ipv4Addr> {
    <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from)
}
