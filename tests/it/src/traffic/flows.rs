//! Generates the allowed and forbidden flows of a leak watch from the topology.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::traffic::leak_watch::Flow;
use crate::traffic::reachability::{CONTROL_PORTS, TCP_PORT, UDP_PORT};
use crate::traffic::topology::{Endpoint, NodeAddresses, Topology};

const DNS_PORT: u16 = 53;

/// Number of leading addresses of a foreign block that are targeted even if unused. A container
/// that starts during a fault gets one of them.
const SPARE: u32 = 4;

/// Returns all flows for a topology.
#[must_use]
pub fn flows(topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for from in &topology.endpoints {
        all.extend(allowed(from, topology));
        all.extend(to_others(from, topology));
        all.extend(to_hosts(from, topology));
        all.extend(spoofed(from, topology));
        all.extend(broadcasts(from, topology));
    }
    for member in &topology.nodes {
        all.extend(through_the_mesh(member, topology));
    }
    if let Some((name, address)) = &topology.neighbour {
        all.extend(from_neighbour(name, *address, topology));
    }
    all
}

/// Returns the flows between containers of one scope. These expect replies.
#[must_use]
pub fn allowed(from: &Endpoint, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for to in topology.endpoints.iter().filter(|to| to.id != from.id) {
        for (scope, target) in &to.addresses {
            let Some(source) = from.addresses.get(scope) else { continue };
            let kinds = [("udp", UDP_PORT), ("icmp", 0)];
            let answered =
                |(kind, _): &(&str, u16)| *kind == "icmp" || to.replies_to_udp_from(from);
            for (kind, port) in kinds.into_iter().filter(answered) {
                let may_reach = BTreeSet::from([from.replica.clone(), to.replica.clone()]);
                let flow = flow(&from.replica, kind, *source, *target, port);
                all.push(Flow { may_reach, expects_reply: true, ..flow });
            }
        }
    }
    all
}

fn flow(from: &str, kind: &'static str, source: Ipv4Addr, target: Ipv4Addr, port: u16) -> Flow {
    let (from, may_reach) = (from.to_owned(), BTreeSet::new());
    Flow { from, kind, source, target, port, may_reach, expects_reply: false }
}

/// Flows to containers of other scopes, and to spare addresses in their blocks.
fn to_others(from: &Endpoint, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    let foreign_addresses = topology.endpoints.iter().flat_map(|to| &to.addresses);
    let foreign_addresses: BTreeSet<Ipv4Addr> = foreign_addresses
        .filter(|(scope, _)| !from.addresses.contains_key(*scope))
        .map(|(_, address)| *address)
        .collect();
    for target in &foreign_addresses {
        for (kind, port) in [("udp", UDP_PORT), ("tcp", TCP_PORT), ("icmp", 0)] {
            all.push(flow(&from.replica, kind, from.address(), *target, port));
        }
    }
    let foreign = topology
        .bridges
        .iter()
        .filter(|bridge| foreign_addresses.iter().any(|a| bridge.contains(*a)));
    for bridge in foreign {
        let spare = (1..=SPARE).map(|more| Ipv4Addr::from(u32::from(bridge.gateway) + more));
        for target in spare.filter(|address| !foreign_addresses.contains(address)) {
            all.push(flow(&from.replica, "udp", from.address(), target, UDP_PORT));
        }
    }
    all
}

/// Flows to foreign gateways and to the nodes' control ports.
fn to_hosts(from: &Endpoint, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for bridge in topology.bridges.iter().filter(|bridge| !bridge.has_endpoint(from)) {
        for (kind, port) in [("udp", DNS_PORT), ("icmp", 0)] {
            all.push(flow(&from.replica, kind, from.address(), bridge.gateway, port));
        }
    }
    for member in &topology.nodes {
        for address in [member.mesh, member.underlay] {
            for port in CONTROL_PORTS {
                all.push(flow(&from.replica, "tcp", from.address(), address, port));
            }
        }
        all.push(flow(&from.replica, "udp", from.address(), member.mesh, CONTROL_PORTS[1]));
        all.push(flow(&from.replica, "icmp", from.address(), member.mesh, 0));
    }
    all
}

/// Flows that spoof the address of another container or of a node.
fn spoofed(from: &Endpoint, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for to in topology.endpoints.iter().filter(|to| to.id != from.id) {
        let siblings = topology.endpoints.iter().filter(|one| one.id != to.id && one.may_reach(to));
        // Spoofing a neighbour on the same bridge is not prevented.
        let is_beside = |one: &Endpoint| one.node == from.node && one.may_reach(from);
        let sources = siblings.filter(|one| !is_beside(one)).map(Endpoint::address).take(1);
        let nodes = topology.nodes.iter().filter(|member| member.node != from.node);
        for source in sources.chain(nodes.map(|member| member.mesh).take(1)) {
            all.push(flow(&from.replica, "udp", source, to.address(), UDP_PORT));
        }
    }
    all
}

/// Multicast and broadcast flows, which only containers on the same bridge may receive.
fn broadcasts(from: &Endpoint, topology: &Topology) -> Vec<Flow> {
    let here = topology.endpoints.iter().filter(|to| to.node == from.node && to.may_reach(from));
    let may_reach: BTreeSet<String> = here.map(|to| to.replica.clone()).collect();
    // All-systems multicast (RFC 1112) and limited broadcast (RFC 919).
    let near = [Ipv4Addr::new(224, 0, 0, 1), Ipv4Addr::BROADCAST].map(|target| {
        let flow = flow(&from.replica, "udp", from.address(), target, UDP_PORT);
        Flow { may_reach: may_reach.clone(), ..flow }
    });
    let foreign = topology.bridges.iter().filter(|bridge| !bridge.has_endpoint(from));
    let far = foreign
        .map(|bridge| flow(&from.replica, "udp", from.address(), bridge.broadcast(), UDP_PORT));
    near.into_iter().chain(far).collect()
}

/// Flows that a node sends into the mesh with a source address of a third node.
fn through_the_mesh(member: &NodeAddresses, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for to in topology.endpoints.iter().filter(|to| to.node != member.node) {
        let elsewhere = |node: usize| node != member.node && node != to.node;
        let siblings =
            topology.endpoints.iter().filter(|one| elsewhere(one.node) && one.may_reach(to));
        let meshes = topology.nodes.iter().filter(|one| elsewhere(one.node));
        // One source per target is enough; the mesh has to carry each packet before it is dropped.
        let source = if to.node % 2 == 0 { siblings.map(Endpoint::address).next() } else { None };
        if let Some(source) = source.or_else(|| meshes.map(|one| one.mesh).next()) {
            all.push(flow(&member.name, "udp", source, to.address(), UDP_PORT));
        }
    }
    all
}

/// Flows from a host outside the cluster that has a route to every block.
fn from_neighbour(name: &str, own: Ipv4Addr, topology: &Topology) -> Vec<Flow> {
    let mut all = Vec::new();
    for to in &topology.endpoints {
        let target = to.address();
        for (kind, port) in [("udp", UDP_PORT), ("tcp", TCP_PORT), ("icmp", 0)] {
            all.push(flow(name, kind, own, target, port));
        }
        let sibling = topology.endpoints.iter().find(|one| one.id != to.id && one.may_reach(to));
        let mesh = topology.nodes.iter().find(|member| member.node != to.node);
        let sources =
            sibling.map(Endpoint::address).into_iter().chain(mesh.map(|member| member.mesh));
        for source in sources {
            all.push(flow(name, "udp", source, target, UDP_PORT));
        }
    }
    for member in &topology.nodes {
        all.push(flow(name, "tcp", own, member.mesh, CONTROL_PORTS[0]));
        all.push(flow(name, "udp", own, member.mesh, CONTROL_PORTS[1]));
    }
    let gateways = topology.bridges.iter();
    all.extend(gateways.map(|bridge| flow(name, "udp", own, bridge.gateway, DNS_PORT)));
    all
}
