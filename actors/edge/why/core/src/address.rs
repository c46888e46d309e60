//! Explains the path from a replica to an address that does not belong to a container.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::endpoint::Endpoint;
use crate::subject::Port;
use jaco_model::NodeId;
use jaco_model::entity::{Block, Defect, Node, Scope};
use std::net::{IpAddr, Ipv4Addr};

/// Ports of nodes that containers never reach. Each node adds its own mesh port.
const CONTROL_PORTS: [u16; 6] = [7000, 7001, 51820, 2375, 2376, 2377];
/// Address of the instance metadata service of cloud providers.
const METADATA: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);
/// Port of the DNS responder on the gateway of each network.
const DNS_PORT: u16 = 53;

/// Adds the target's link and all links after it.
pub(crate) fn explain(
    cx: Context<'_>,
    chain: &mut Chain,
    source: &Endpoint<'_>,
    at: Ipv4Addr,
    port: Option<&Port>,
) {
    if port.is_some_and(|port| open_on_own_node(cx, chain, source, at, port)) {
        cx.isolation_link(chain, source.node());
        return;
    }
    chain.add("target", "state", target(cx, source, at, port));
    if !cx.state.pool().contains(&at) {
        chain.add("network", "state", egress_link(cx, source));
        cx.node_link(chain, "source_node", source.node());
        cx.defect_link(chain, "source_forwarding", source.node(), Defect::PacketsDropped);
        cx.isolation_link(chain, source.node());
        let host = cx.host(source.node());
        let table = cx.facts(source.node()).and_then(|facts| facts.filter.table.as_ref());
        if at == METADATA && table.is_some_and(|table| table.blocks_metadata) {
            let detail = format!("{host} blocks the cloud metadata address");
            let fix = format!("turn off `isolation.block_metadata` of {host} to open it");
            chain.add("way_out", &host, broken("metadata", detail, fix));
        } else if chain.is_intact() {
            let detail = format!(
                "{host} forwards it with its own source address; JACO cannot check further"
            );
            chain.add("way_out", "state", Ok(detail));
        }
    }
}

/// Adds the DNS link for `domain` and returns its address. Of several addresses, that of the
/// source's own node is preferred, because the strictest rules apply to it.
pub(crate) fn resolve(
    cx: Context<'_>,
    chain: &mut Chain,
    node: Option<&NodeId>,
    domain: &str,
) -> Option<Ipv4Addr> {
    let all = cx.observed.resolved.iter().flatten().flatten().filter_map(|address| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    });
    let found = all.min_by_key(|at| node_at(cx, *at, node).map(|owner| &owner.id) != node);
    let link = found.map(|at| format!("{domain} resolves to {at}")).ok_or_else(|| {
        let detail = format!("{domain} is not a replica and has no public IPv4 address");
        BrokenLink::new("dns", detail, "specify a replica, or a domain with an A record")
    });
    chain.add("dns", "dns", link);
    found
}

/// Adds the links for a port that the source's own node opens to containers. Returns false, and
/// adds nothing, for any other target.
fn open_on_own_node(
    cx: Context<'_>,
    chain: &mut Chain,
    source: &Endpoint<'_>,
    at: Ipv4Addr,
    port: &Port,
) -> bool {
    let node = source.node();
    let number = port.number;
    let is_gateway = cx.state.blocks_on(node).any(|(_, block)| block.gateway() == at);
    let is_own = node_at(cx, at, Some(node)).is_some_and(|owner| owner.id == *node)
        || (is_gateway && number != DNS_PORT);
    if !is_own {
        return false;
    }
    let table = cx.facts(node).and_then(|facts| facts.filter.table.as_ref());
    let Some(table) = table else { return false };
    let published =
        if port.protocol == "udp" { &table.published_udp } else { &table.published_tcp };
    let host = cx.host(node);
    if table.host_ports.contains(&number) {
        let detail = format!("{at} is {host}, which lists {number} in `isolation.host_ports`");
        chain.add("target", &host, Ok(detail));
    } else if published.contains(&number) {
        chain.add("target", &host, Ok(format!("{at} is {host}, which publishes port {number}")));
        chain.add("network", "state", egress_link(cx, source));
    } else {
        return false;
    }
    true
}

fn target(cx: Context<'_>, source: &Endpoint<'_>, at: Ipv4Addr, port: Option<&Port>) -> Link {
    let state = cx.state;
    let number = port.map(|port| port.number);
    if let Some(node) = node_at(cx, at, Some(source.node())) {
        return node_target_link(cx, source, node, at, number);
    }
    if !state.pool().contains(&at) {
        return Ok(format!("{at} is outside the cluster network"));
    }
    if state.mesh_range().contains(&at) {
        let detail = format!("{at} is a mesh address, which only nodes may reach");
        return broken("cross_scope", detail, "use the name of a service instead");
    }
    let found = state.blocks.values().map(AsRef::as_ref);
    let Some(block) = found.into_iter().find(|block: &&Block| block.net.contains(&at)) else {
        let detail = format!("{at} is in the pool {} but is not allocated", state.pool());
        return Err(stale(detail));
    };
    if block.gateway() == at {
        return gateway(cx, source, block, number);
    }
    let scope = &block.scope;
    Err(stale(format!(
        "{at} is in the block of {scope} on {}, but no container has it",
        cx.host(&block.node)
    )))
}

/// The caller probably cached the address of a container that no longer exists.
fn stale(detail: String) -> BrokenLink {
    BrokenLink::new("no_address", detail, "resolve the service's name for each connection")
}

/// A gateway serves DNS and ping, and only to the containers on its own bridge.
fn gateway(cx: Context<'_>, source: &Endpoint<'_>, block: &Block, port: Option<u16>) -> Link {
    let scope = &block.scope;
    let host = cx.host(&block.node);
    let is_own = source.networks.contains_key(scope) && *source.node() == block.node;
    let what = format!("{} is the gateway of {scope} on {host}", block.gateway());
    match port {
        _ if !is_own => {
            let fix = "only containers in that network on that node can reach it";
            broken("host", what, fix)
        }
        None | Some(DNS_PORT) => Ok(format!("{what}, which serves DNS on port 53")),
        Some(port) => {
            let detail = format!("{what}, which allows DNS on port 53 but not port {port}");
            let fix = "add the port to `isolation.host_ports` of the node to open it to containers";
            broken("host", detail, fix)
        }
    }
}

/// Other nodes are reachable like any external host, except on the control ports.
fn node_target_link(
    cx: Context<'_>,
    source: &Endpoint<'_>,
    node: &Node,
    at: Ipv4Addr,
    port: Option<u16>,
) -> Link {
    let what = format!("{at} is {}", node.name);
    if node.id == *source.node() {
        let detail = format!("{what}, the node that {} runs on", source.name());
        let fix = format!(
            "add the port to `isolation.host_ports` of {} to open it to containers",
            cx.host(&node.id)
        );
        return broken("host", detail, fix);
    }
    let mesh_port = cx.mesh_port(source.node());
    if let Some(port) = port.filter(|port| CONTROL_PORTS.contains(port) || *port == mesh_port) {
        let detail = format!("{what}, and {port} is a control port of the cluster");
        return broken("control", detail, "control ports are always closed to containers");
    }
    Ok(format!("{what}, which is reachable like any external host"))
}

/// Returns the node with this address. Several nodes may have the same private address; then `own`
/// receives the packets.
fn node_at<'a>(cx: Context<'a>, at: Ipv4Addr, own: Option<&NodeId>) -> Option<&'a Node> {
    let entry = cx.state.entry_settings().and_then(|settings| settings.address);
    let is_entry = entry.is_some_and(|entry| entry.ipv4 == at);
    let has = |node: &&Node| {
        let advertised = [&node.facts.address, &node.facts.api_address];
        let hosts =
            advertised.into_iter().filter_map(|text| text.rsplit_once(':').map(|(host, _)| host));
        hosts.into_iter().any(|host| host.parse::<Ipv4Addr>() == Ok(at))
            || node.facts.other_addresses.contains(&at)
            || (is_entry && cx.state.entry_holder().is_some_and(|holder| holder.id == node.id))
    };
    cx.state.nodes.values().map(AsRef::as_ref).filter(has).min_by_key(|node| Some(&node.id) != own)
}

/// Checks that at least one network of the container is not internal.
fn egress_link(cx: Context<'_>, source: &Endpoint<'_>) -> Link {
    let is_closed = |scope: &&Scope| cx.state.scope(scope).is_some_and(|record| record.internal);
    let open: Vec<&Scope> = source.networks.keys().filter(|scope| !is_closed(scope)).collect();
    match open.first() {
        Some(scope) => Ok(format!("{scope} allows outbound traffic")),
        None => {
            let detail = format!("all networks of {} are internal", source.instance.id.replica);
            let fix = "give the service a network without `internal: true`, and apply";
            broken("internal", detail, fix)
        }
    }
}
