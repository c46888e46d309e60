//! Explains the path from a replica to an address that does not belong to a container.

use crate::chain::{Broken, Chain, Link};
use crate::links::View;
use crate::seat::Seat;
use crate::subject::Port;
use jaco_model::NodeId;
use jaco_model::entity::{Block, Node, Scope};
use std::net::{IpAddr, Ipv4Addr};

/// Ports of nodes that containers never reach.
const CONTROL_PORTS: [u16; 6] = [7000, 7001, 51820, 2375, 2376, 2377];
/// Port of the DNS responder on the gateway of each network.
const NAMES_PORT: u16 = 53;

/// Adds the target's link and all links after it.
pub(crate) fn explain(
    view: View<'_>,
    chain: &mut Chain,
    source: &Seat<'_>,
    at: Ipv4Addr,
    port: Option<&Port>,
) {
    if port.is_some_and(|port| open_on_own_node(view, chain, source, at, port)) {
        view.isolation_link(chain, source.node());
        return;
    }
    chain.add("target", "state", target(view, source, at, port));
    if !view.state.pool().contains(&at) {
        chain.add("network", "state", way_out(view, source));
        view.node_link(chain, "source_node", source.node());
        view.isolation_link(chain, source.node());
        if chain.holds() {
            let host = view.host(source.node());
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
    view: View<'_>,
    chain: &mut Chain,
    node: Option<&NodeId>,
    domain: &str,
) -> Option<Ipv4Addr> {
    let all = view.known.resolved.iter().flatten().flatten().filter_map(|address| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    });
    let found = all.min_by_key(|at| node_at(view, *at).map(|owner| &owner.id) != node);
    let link = found.map(|at| format!("{domain} resolves to {at}")).ok_or_else(|| {
        let detail = format!("{domain} is not a replica and has no public IPv4 address");
        Broken::new("dns", detail, "specify a replica, or a domain with an A record")
    });
    chain.add("dns", "dns", link);
    found
}

/// Adds the links for a port that the source's own node opens to containers. Returns false, and
/// adds nothing, for any other target.
fn open_on_own_node(
    view: View<'_>,
    chain: &mut Chain,
    source: &Seat<'_>,
    at: Ipv4Addr,
    port: &Port,
) -> bool {
    let (node, number) = (source.node(), port.number);
    let is_gateway = view.state.blocks_on(node).any(|(_, block)| block.gateway() == at);
    let is_own = node_at(view, at).is_some_and(|owner| owner.id == *node)
        || (is_gateway && number != NAMES_PORT);
    let table = view.facts(node).and_then(|facts| facts.filter.table.as_ref());
    let Some(table) = table.filter(|_| is_own) else { return false };
    let published =
        if port.protocol == "udp" { &table.published_udp } else { &table.published_tcp };
    let host = view.host(node);
    if table.host_ports.contains(&number) {
        let detail = format!("{at} is {host}, which lists {number} in `isolation.host_ports`");
        chain.add("target", &host, Ok(detail));
    } else if published.contains(&number) {
        chain.add("target", &host, Ok(format!("{at} is {host}, which publishes port {number}")));
        chain.add("network", "state", way_out(view, source));
    } else {
        return false;
    }
    true
}

fn target(view: View<'_>, source: &Seat<'_>, at: Ipv4Addr, port: Option<&Port>) -> Link {
    let state = view.state;
    let number = port.map(|port| port.number);
    if let Some(node) = node_at(view, at) {
        return of_node(view, source, node, at, number);
    }
    if !state.pool().contains(&at) {
        return Ok(format!("{at} is outside the cluster network"));
    }
    if state.mesh_range().contains(&at) {
        let detail = format!("{at} is a mesh address, which only nodes may reach");
        return Err(Broken::new("cross_scope", detail, "use the name of a service instead"));
    }
    let found = state.blocks.values().map(AsRef::as_ref);
    let Some(block) = found.into_iter().find(|block: &&Block| block.net.contains(&at)) else {
        let detail = format!("{at} is in the pool {} but is not allocated", state.pool());
        return Err(stale(detail));
    };
    if block.gateway() == at {
        return gateway(view, source, block, number);
    }
    let scope = &block.scope;
    Err(stale(format!(
        "{at} is in the block of {scope} on {}, but no container has it",
        view.host(&block.node)
    )))
}

/// The caller probably cached the address of a container that no longer exists.
fn stale(detail: String) -> Broken {
    Broken::new("no_address", detail, "resolve the service's name for each connection")
}

/// A gateway serves DNS and ping, and only to the containers on its own bridge.
fn gateway(view: View<'_>, source: &Seat<'_>, block: &Block, port: Option<u16>) -> Link {
    let (scope, host) = (&block.scope, view.host(&block.node));
    let is_own = source.networks.contains_key(scope) && *source.node() == block.node;
    let what = format!("{} is the gateway of {scope} on {host}", block.gateway());
    match port {
        _ if !is_own => {
            let fix = "only containers in that network on that node can reach it";
            Err(Broken::new("host", what, fix))
        }
        None | Some(NAMES_PORT) => Ok(format!("{what}, which serves DNS on port 53")),
        Some(port) => {
            let detail = format!("{what}, which allows DNS on port 53 but not port {port}");
            let fix = "add the port to `isolation.host_ports` of the node to open it to containers";
            Err(Broken::new("host", detail, fix))
        }
    }
}

/// Other nodes are reachable like any external host, except on the control ports.
fn of_node(
    view: View<'_>,
    source: &Seat<'_>,
    node: &Node,
    at: Ipv4Addr,
    port: Option<u16>,
) -> Link {
    let what = format!("{at} is {}", node.name);
    if node.id == *source.node() {
        let detail = format!("{what}, the node that {} runs on", source.name());
        let fix = format!(
            "add the port to `isolation.host_ports` of {} to open it to containers",
            view.host(&node.id)
        );
        return Err(Broken::new("host", detail, fix));
    }
    if let Some(port) = port.filter(|port| CONTROL_PORTS.contains(port)) {
        let detail = format!("{what}, and {port} is a control port of the cluster");
        return Err(Broken::new("control", detail, "control ports are always closed to containers"));
    }
    Ok(format!("{what}, which is reachable like any external host"))
}

fn node_at<'a>(view: View<'a>, at: Ipv4Addr) -> Option<&'a Node> {
    let has = |node: &&Node| {
        let told = [&node.facts.address, &node.facts.api_address];
        let hosts = told.into_iter().filter_map(|text| text.rsplit_once(':').map(|(host, _)| host));
        hosts.into_iter().any(|host| host.parse::<Ipv4Addr>() == Ok(at))
    };
    view.state.nodes.values().map(AsRef::as_ref).find(has)
}

/// Checks that at least one network of the container is not internal.
fn way_out(view: View<'_>, source: &Seat<'_>) -> Link {
    let is_closed = |scope: &&Scope| view.state.scope(scope).is_some_and(|record| record.internal);
    let open: Vec<&Scope> = source.networks.keys().filter(|scope| !is_closed(scope)).collect();
    match open.first() {
        Some(scope) => Ok(format!("{scope} allows outbound traffic")),
        None => {
            let detail = format!("all networks of {} are internal", source.instance.id.replica);
            let fix = "give the service a network without `internal: true`, and apply";
            Err(Broken::new("internal", detail, fix))
        }
    }
}
