//! `jaco why path`: explains the network path from one replica to another.
//!
//! source → target → network → addresses → the source's node, firewall and mesh → the target's
//! node, mesh, firewall and bridge → its container → the port. If the two share no network, the
//! chain ends with the check that the firewalls drop the traffic.

use crate::address;
use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::endpoint::{Endpoint, endpoint_at};
use crate::facts::{FactsRequest, Flow};
use crate::fixes::fix_for;
use crate::subject::{Destination, Port, Slot};
use jaco_model::entity::{Defect, Scope};
use jaco_model::prose::list;
use jaco_model::spec::NetworkMode;
use jaco_model::{ErrorCode, NodeId};
use jaco_queries::slot_targets;
use jaco_state::State;
use jaco_views::{SubjectKind, WhyView};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A path between two containers.
struct ContainerPath<'s> {
    source: Endpoint<'s>,
    target: Endpoint<'s>,
    /// A network that both are in; `None` if they are isolated from each other.
    scope: Option<Scope>,
    /// `None` while either container has no address.
    flow: Option<Flow>,
}

impl<'s> ContainerPath<'s> {
    fn of(source: Endpoint<'s>, target: Endpoint<'s>, at: Option<Ipv4Addr>) -> ContainerPath<'s> {
        let address = |endpoint: &Endpoint<'_>, scope: &Scope| {
            endpoint.networks.get(scope).copied().flatten()
        };
        // An explicit target address also selects the network.
        let wanted = at.and_then(|at| target.scope_at(at));
        let shared = |scope: &&Scope| wanted.is_none_or(|wanted| wanted == *scope);
        let mut scopes: Vec<&Scope> = source.shared(&target).filter(shared).collect();
        let has_both =
            |scope: &&Scope| address(&source, scope).is_some() && address(&target, scope).is_some();
        // Prefer a network in which both containers already have an address.
        scopes.sort_by_key(|scope| !has_both(scope));
        let scope = scopes.first().map(|scope| (*scope).clone());
        let ends = match &scope {
            Some(scope) => (address(&source, scope), address(&target, scope)),
            None => (source.any_address(), at.or_else(|| target.any_address())),
        };
        let flow = ends.0.zip(ends.1).map(|(from, to)| Flow { from, to });
        ContainerPath { source, target, scope, flow }
    }

    /// Returns true if both containers are on the same node.
    fn is_local(&self) -> bool {
        self.source.node() == self.target.node()
    }
}

/// A path with its target resolved.
enum ResolvedPath<'s> {
    Container(Box<ContainerPath<'s>>),
    /// From a container to an address that no container has.
    Address(Endpoint<'s>, Ipv4Addr),
}

/// Returns `None` if either replica has no container or the target is an unresolved domain.
fn resolve_path<'s>(state: &'s State, from: &Slot, to: &Destination) -> Option<ResolvedPath<'s>> {
    let source = Endpoint::of(state, from.instance(state)?);
    Some(match to {
        Destination::Slot(slot) => {
            let target = Endpoint::of(state, slot.instance(state)?);
            ResolvedPath::Container(Box::new(ContainerPath::of(source, target, None)))
        }
        Destination::Domain(_) => return None,
        Destination::Address(called) => {
            // Translate a slot address as the firewall of the source's node does.
            let at = slot_targets(state, source.node(), &BTreeMap::new(), &[].into())
                .get(called)
                .copied()
                .unwrap_or(*called);
            match endpoint_at(state, at) {
                Some(target) => {
                    ResolvedPath::Container(Box::new(ContainerPath::of(source, target, Some(at))))
                }
                None => ResolvedPath::Address(source, at),
            }
        }
    })
}

/// Requests facts from the nodes of the source and the target.
pub(crate) fn requests(
    state: &State,
    from: &Slot,
    to: &Destination,
) -> BTreeMap<NodeId, FactsRequest> {
    if let (Destination::Domain(_), Some(source)) = (to, from.instance(state)) {
        return [(source.node.clone(), FactsRequest::default())].into();
    }
    match resolve_path(state, from, to) {
        None => BTreeMap::new(),
        Some(ResolvedPath::Address(source, at)) => {
            let flows = source.any_address().map(|from| Flow { from, to: at });
            let request =
                FactsRequest { flows: flows.into_iter().collect(), ..FactsRequest::default() };
            [(source.node().clone(), request)].into()
        }
        Some(ResolvedPath::Container(path)) => {
            let bridge = path.scope.as_ref().and_then(|scope| state.scope(scope));
            let request = FactsRequest {
                flows: path.flow.into_iter().collect(),
                bridges: bridge.map(|record| record.bridge.clone()).into_iter().collect(),
                ..FactsRequest::default()
            };
            let (source, target) = (path.source.node(), path.target.node());
            let peer = |node: &NodeId| (!path.is_local()).then(|| node.clone());
            let mut requests = BTreeMap::new();
            requests.insert(source.clone(), FactsRequest { peer: peer(target), ..request.clone() });
            let container = Some(path.target.name());
            requests
                .insert(target.clone(), FactsRequest { peer: peer(source), container, ..request });
            requests
        }
    }
}

pub(crate) fn explain(
    cx: Context<'_>,
    from: &Slot,
    to: &Destination,
    port: Option<&Port>,
) -> WhyView {
    let end = match to {
        Destination::Slot(slot) => slot.replica.to_string(),
        Destination::Address(address) => address.to_string(),
        Destination::Domain(domain) => domain.clone(),
    };
    let suffix = port.map(|port| format!(":{}/{}", port.number, port.protocol));
    let suffix = suffix.unwrap_or_default();
    let subject = format!("{} to {end}{suffix}", from.replica);
    let mut chain = Chain::new(SubjectKind::Path, subject);
    container_link(cx, &mut chain, "source", from);
    if let Destination::Slot(slot) = to {
        container_link(cx, &mut chain, "target", slot);
    }
    let mut resolved = None;
    if let Destination::Domain(domain) = to {
        let node = from.instance(cx.state).map(|source| &source.node);
        resolved = address::resolve(cx, &mut chain, node, domain).map(Destination::Address);
    }
    let to = resolved.as_ref().unwrap_or(to);
    match resolve_path(cx.state, from, to) {
        None => {}
        Some(ResolvedPath::Address(source, at)) => {
            address::explain(cx, &mut chain, &source, at, port)
        }
        Some(ResolvedPath::Container(path)) => {
            if let Destination::Address(at) = to {
                let detail = format!("{at} is {}", describe(cx, &path.target));
                chain.add("target", "state", Ok(detail));
            }
            container_path_links(cx, &mut chain, &path, port);
        }
    }
    chain.end("allowed and open")
}

/// Adds the check that a replica has a running container.
pub(crate) fn container_link(cx: Context<'_>, chain: &mut Chain, step: &str, slot: &Slot) {
    let replica = &slot.replica;
    let fix = format!("run `jaco why {replica}` for details");
    let Some(instance) = slot.instance(cx.state) else {
        let waiting = cx.state.replicas.get(replica).and_then(|slot| slot.waiting.clone());
        let broken = match waiting {
            Some(fault) => BrokenLink::of(
                &fault,
                format!("{replica} is not scheduled: {}", fault.message),
                fix,
            ),
            None => BrokenLink::new("pending", format!("{replica} has no container yet"), fix),
        };
        chain.add(step, "state", Err(broken));
        return;
    };
    let status = &instance.status;
    let mut detail = describe(cx, &Endpoint::of(cx.state, instance));
    if let Some(fault) = status.fault.as_ref() {
        detail = format!("{detail}: {}: {}", fault.code, fault.message);
    }
    let link = match (&status.fault, status.state.has_process()) {
        (_, true) => Ok(detail),
        (Some(fault), false) => Err(BrokenLink::of(fault, detail, fix_for(fault.code, replica))),
        (None, false) => broken(status.state.as_str(), detail, fix),
    };
    chain.add_since(step, "state", Some(status.since), link);
}

/// Formats a container as `shop-web-0.g1 of shop/web on node-1, running`.
pub(crate) fn describe(cx: Context<'_>, endpoint: &Endpoint<'_>) -> String {
    let instance = endpoint.instance;
    let name = endpoint.name();
    let host = cx.host(&instance.node);
    let state = instance.status.state;
    let service = format!("{}/{}", instance.deployment, instance.service);
    format!("{name} of {service} on {host}, {}", state.as_str())
}

fn container_path_links(
    cx: Context<'_>,
    chain: &mut Chain,
    path: &ContainerPath<'_>,
    port: Option<&Port>,
) {
    let (source, target) = (path.source.node(), path.target.node());
    chain.add("network", "state", network(cx, path));
    let Some(scope) = &path.scope else {
        if let Some(flow) = path.flow {
            cx.node_link(chain, "source_node", source);
            cx.flow_dropped_link(chain, "source_filter", source, flow);
            if !path.is_local() {
                cx.node_link(chain, "target_node", target);
                cx.flow_dropped_link(chain, "target_filter", target, flow);
            }
        }
        return;
    };
    chain.add("addresses", "state", addresses(cx, path, scope));
    cx.node_link(chain, "source_node", source);
    if !path.is_local() {
        cx.node_link(chain, "target_node", target);
    }
    if let Some(flow) = path.flow {
        cx.flow_allowed_link(chain, "source_filter", source, flow);
        if !path.is_local() {
            cx.mesh_link(chain, "source_mesh", source, target);
            cx.mesh_link(chain, "target_mesh", target, source);
            cx.flow_allowed_link(chain, "target_filter", target, flow);
        }
    }
    cx.defect_link(chain, "source_forwarding", source, Defect::PacketsDropped);
    if !path.is_local() {
        cx.defect_link(chain, "target_forwarding", target, Defect::PacketsDropped);
    }
    cx.bridge_link(chain, "target_bridge", target, scope);
    engine_link(cx, chain, "target_container", &path.target);
    if chain.is_intact() {
        chain.add("port", "state", port_link(path, port));
    }
}

/// Adds the container's status as reported by the engine of its node.
pub(crate) fn engine_link(cx: Context<'_>, chain: &mut Chain, step: &str, endpoint: &Endpoint<'_>) {
    let Some(found) = cx.facts(endpoint.node()).and_then(|facts| facts.container.as_ref()) else {
        return;
    };
    let host = cx.host(endpoint.node());
    let name = endpoint.name();
    let link = match (&found.unread, found.state.as_deref()) {
        (Some(why), _) => {
            let detail = format!("Docker on {host} cannot inspect {name}: {why}");
            let fix = format!("check Docker on {host}: `systemctl status docker`");
            broken(ErrorCode::DockerError, detail, fix)
        }
        (None, Some("running")) => Ok(format!("Docker reports that {name} is running")),
        (None, Some("paused")) => {
            let detail = format!("Docker reports that {name} is paused");
            broken("paused", detail, format!("run `docker unpause {name}` on {host}"))
        }
        (None, Some(state)) => {
            let detail = format!("Docker reports that {name} is {state}");
            let fix = fix_for(ErrorCode::ContainerExited, &endpoint.instance.id.replica);
            broken(ErrorCode::ContainerExited, detail, fix)
        }
        (None, None) => {
            let detail = format!("Docker has no container {name}");
            let fix = "the node recreates it automatically; try again in a few seconds";
            broken(ErrorCode::ContainerExited, detail, fix)
        }
    };
    chain.add(step, &host, link);
}

fn network(cx: Context<'_>, path: &ContainerPath<'_>) -> Link {
    let unsupported_mode = |endpoint: &Endpoint<'_>| {
        let name = &endpoint.instance.id.replica;
        let what = match endpoint.mode {
            NetworkMode::Host => "uses the host's network, which JACO does not filter",
            NetworkMode::None => "has no network",
            _ if endpoint.networks.is_empty() => "belongs to a revision that is no longer stored",
            _ => return None,
        };
        let fix = "give the service networks instead of network_mode".to_owned();
        Some(BrokenLink::new("no_network", format!("{name} {what}"), fix))
    };
    if let Some(broken) = unsupported_mode(&path.source).or_else(|| unsupported_mode(&path.target))
    {
        return Err(broken);
    }
    if let Some(scope) = &path.scope {
        return Ok(format!("both are in the network {scope}"));
    }
    let (source, target) = (path.source.instance, path.target.instance);
    let of = |endpoint: &Endpoint<'_>| {
        format!("{} is in {}", endpoint.instance.id.replica, list(endpoint.networks.keys()))
    };
    let both = format!("{}, {}", of(&path.source), of(&path.target));
    let what = if source.deployment == target.deployment {
        "no network in common"
    } else {
        "deployments are isolated"
    };
    let here = (&source.deployment, &source.service);
    let there = (&target.deployment, &target.service);
    let fix = cx.shared_network_fix(&here, &there, path.target.networks.keys());
    broken("cross_scope", format!("{what}: {both}"), fix)
}

fn addresses(cx: Context<'_>, path: &ContainerPath<'_>, scope: &Scope) -> Link {
    let at = |endpoint: &Endpoint<'_>| {
        let address = endpoint.networks.get(scope).copied().flatten();
        let block = cx.block(scope, endpoint.node());
        match (address, block) {
            (Some(address), Some(block)) if block.net.contains(&address) => {
                Ok(format!("{address} in {} of {}", block.net, cx.host(endpoint.node())))
            }
            (Some(address), _) => Err(format!(
                "{} has {address}, which is not in a block of {scope} on {}",
                endpoint.name(),
                cx.host(endpoint.node())
            )),
            (None, _) => Err(format!("{} has no address in {scope} yet", endpoint.name())),
        }
    };
    let both = at(&path.source).and_then(|from| Ok((from, at(&path.target)?)));
    let (from, to) = both.map_err(|detail| {
        let fix = "addresses are assigned when the container starts; run `jaco why` on the replica \
                   to see what it is waiting for";
        BrokenLink::new("no_address", detail, fix)
    })?;
    Ok(format!("from {from} to {to}"))
}

/// JACO does not filter ports within a network, so this checks only that the target is ready.
fn port_link(path: &ContainerPath<'_>, port: Option<&Port>) -> Link {
    let status = &path.target.instance.status;
    let replica = &path.target.instance.id.replica;
    let what = match port {
        Some(port) => format!("{}/{} is open, like every port", port.number, port.protocol),
        None => "every port is open".to_owned(),
    };
    if status.state.is_ready() {
        return Ok(format!("{what}; JACO does not check that {replica} is listening"));
    }
    let fault = status.fault.as_ref().map(|fault| format!(": {}", fault.message));
    let detail = format!(
        "{what}, but {replica} is {} and may not be listening yet{}",
        status.state.as_str(),
        fault.unwrap_or_default()
    );
    let code = status
        .fault
        .as_ref()
        .map_or_else(|| status.state.as_str().to_owned(), |fault| fault.code.to_string());
    broken(code, detail, format!("run `jaco why {replica}` for details"))
}
