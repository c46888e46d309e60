//! `jaco why path`: explains the network path from one replica to another.
//!
//! source → target → network → addresses → the source's node, firewall and mesh → the target's
//! node, mesh, firewall and bridge → its container → the port. If the two share no network, the
//! chain ends with the check that the firewalls drop the traffic.

use crate::address;
use crate::chain::{Broken, Chain, Link, list};
use crate::facts::{Flow, Look};
use crate::links::View;
use crate::replica::fix_of;
use crate::seat::{Seat, seat_at};
use crate::subject::{End, Port, Slot};
use jaco_model::entity::Scope;
use jaco_model::spec::NetworkMode;
use jaco_model::view::WhyView;
use jaco_model::{ErrorCode, NodeId};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A path between two containers.
struct Way<'s> {
    source: Seat<'s>,
    target: Seat<'s>,
    /// A network that both are in; `None` if they are isolated from each other.
    scope: Option<Scope>,
    /// `None` while either container has no address.
    flow: Option<Flow>,
}

impl<'s> Way<'s> {
    fn of(source: Seat<'s>, target: Seat<'s>, at: Option<Ipv4Addr>) -> Way<'s> {
        let address = |seat: &Seat<'_>, scope: &Scope| seat.networks.get(scope).copied().flatten();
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
        Way { source, target, scope, flow }
    }

    /// Returns true if both containers are on the same node.
    fn is_local(&self) -> bool {
        self.source.node() == self.target.node()
    }
}

/// A path with its target resolved.
enum Leads<'s> {
    To(Box<Way<'s>>),
    /// From a container to an address that no container has.
    Out(Seat<'s>, Ipv4Addr),
}

/// Returns `None` if either replica has no container or the target is an unresolved domain.
fn leads<'s>(state: &'s State, from: &Slot, to: &End) -> Option<Leads<'s>> {
    let source = Seat::of(state, from.instance(state)?);
    Some(match to {
        End::Slot(slot) => {
            let target = Seat::of(state, slot.instance(state)?);
            Leads::To(Box::new(Way::of(source, target, None)))
        }
        End::Domain(_) => return None,
        End::Address(called) => {
            // Translate a slot address as the firewall of the source's node does.
            let at = state
                .slot_targets(source.node(), &BTreeMap::new())
                .get(called)
                .copied()
                .unwrap_or(*called);
            match seat_at(state, at) {
                Some(target) => Leads::To(Box::new(Way::of(source, target, Some(at)))),
                None => Leads::Out(source, at),
            }
        }
    })
}

/// Requests facts from the nodes of the source and the target.
pub(crate) fn looks(state: &State, from: &Slot, to: &End) -> BTreeMap<NodeId, Look> {
    if let (End::Domain(_), Some(source)) = (to, from.instance(state)) {
        return [(source.node.clone(), Look::default())].into();
    }
    match leads(state, from, to) {
        None => BTreeMap::new(),
        Some(Leads::Out(source, at)) => {
            let flows = source.any_address().map(|from| Flow { from, to: at });
            let look = Look { flows: flows.into_iter().collect(), ..Look::default() };
            [(source.node().clone(), look)].into()
        }
        Some(Leads::To(way)) => {
            let bridge = way.scope.as_ref().and_then(|scope| state.scope(scope));
            let look = Look {
                flows: way.flow.into_iter().collect(),
                bridges: bridge.map(|record| record.bridge.clone()).into_iter().collect(),
                ..Look::default()
            };
            let (source, target) = (way.source.node(), way.target.node());
            let peer = |node: &NodeId| (!way.is_local()).then(|| node.clone());
            let mut looks = BTreeMap::new();
            looks.insert(source.clone(), Look { peer: peer(target), ..look.clone() });
            let container = Some(way.target.name());
            looks.insert(target.clone(), Look { peer: peer(source), container, ..look });
            looks
        }
    }
}

pub(crate) fn explain(view: View<'_>, from: &Slot, to: &End, port: Option<&Port>) -> WhyView {
    let end = match to {
        End::Slot(slot) => slot.replica.to_string(),
        End::Address(address) => address.to_string(),
        End::Domain(domain) => domain.clone(),
    };
    let suffix = port.map(|port| format!(":{}/{}", port.number, port.protocol));
    let suffix = suffix.unwrap_or_default();
    let subject = format!("{} to {end}{suffix}", from.replica);
    let mut chain = Chain::new("path", subject);
    container_link(view, &mut chain, "source", from);
    if let End::Slot(slot) = to {
        container_link(view, &mut chain, "target", slot);
    }
    let mut resolved = None;
    if let End::Domain(domain) = to {
        let node = from.instance(view.state).map(|source| &source.node);
        resolved = address::resolve(view, &mut chain, node, domain).map(End::Address);
    }
    let to = resolved.as_ref().unwrap_or(to);
    match leads(view.state, from, to) {
        None => {}
        Some(Leads::Out(source, at)) => address::explain(view, &mut chain, &source, at, port),
        Some(Leads::To(way)) => {
            if let End::Address(at) = to {
                let detail = format!("{at} is {}", describe(view, &way.target));
                chain.add("target", "state", Ok(detail));
            }
            between(view, &mut chain, &way, port);
        }
    }
    chain.end("allowed and open")
}

/// Adds the check that a replica has a running container.
pub(crate) fn container_link(view: View<'_>, chain: &mut Chain, step: &str, slot: &Slot) {
    let replica = &slot.replica;
    let fix = format!("run `jaco why {replica}` for details");
    let Some(instance) = slot.instance(view.state) else {
        let waiting = view.state.replicas.get(replica).and_then(|slot| slot.waiting.clone());
        let broken = match waiting {
            Some(fault) => {
                Broken::of(&fault, format!("{replica} is not scheduled: {}", fault.message), fix)
            }
            None => Broken::new("pending", format!("{replica} has no container yet"), fix),
        };
        chain.add(step, "state", Err(broken));
        return;
    };
    let status = &instance.status;
    let mut detail = describe(view, &Seat::of(view.state, instance));
    if let Some(fault) = status.fault.as_ref() {
        detail = format!("{detail}: {}: {}", fault.code, fault.message);
    }
    let link = match (&status.fault, status.state.has_process()) {
        (_, true) => Ok(detail),
        (Some(fault), false) => Err(Broken::of(fault, detail, fix_of(fault.code, replica))),
        (None, false) => Err(Broken::new(status.state.as_str(), detail, fix)),
    };
    chain.add_since(step, "state", Some(status.since), link);
}

/// Formats a container as `shop-web-0.g1 of shop/web on node-1, running`.
pub(crate) fn describe(view: View<'_>, seat: &Seat<'_>) -> String {
    let instance = seat.instance;
    let (name, host, state) = (seat.name(), view.host(&instance.node), instance.status.state);
    let service = format!("{}/{}", instance.deployment, instance.service);
    format!("{name} of {service} on {host}, {}", state.as_str())
}

fn between(view: View<'_>, chain: &mut Chain, way: &Way<'_>, port: Option<&Port>) {
    let (source, target) = (way.source.node(), way.target.node());
    chain.add("network", "state", network(view, way));
    let Some(scope) = &way.scope else {
        if let Some(flow) = way.flow {
            view.node_link(chain, "source_node", source);
            view.wall_link(chain, "source_filter", source, flow);
            if !way.is_local() {
                view.node_link(chain, "target_node", target);
                view.wall_link(chain, "target_filter", target, flow);
            }
        }
        return;
    };
    chain.add("addresses", "state", addresses(view, way, scope));
    view.node_link(chain, "source_node", source);
    if !way.is_local() {
        view.node_link(chain, "target_node", target);
    }
    if let Some(flow) = way.flow {
        view.filter_link(chain, "source_filter", source, flow);
        if !way.is_local() {
            view.mesh_link(chain, "source_mesh", source, target);
            view.mesh_link(chain, "target_mesh", target, source);
            view.filter_link(chain, "target_filter", target, flow);
        }
    }
    view.bridge_link(chain, "target_bridge", target, scope);
    engine_link(view, chain, "target_container", &way.target);
    if chain.holds() {
        chain.add("port", "state", port_link(way, port));
    }
}

/// Adds the container's status as reported by the engine of its node.
pub(crate) fn engine_link(view: View<'_>, chain: &mut Chain, step: &str, seat: &Seat<'_>) {
    let Some(found) = view.facts(seat.node()).and_then(|facts| facts.container.as_ref()) else {
        return;
    };
    let (host, name) = (view.host(seat.node()), seat.name());
    let link = match (&found.unread, found.state.as_deref()) {
        (Some(why), _) => {
            let detail = format!("the engine of {host} cannot inspect {name}: {why}");
            let fix = format!("check Docker on {host}: `systemctl status docker`");
            Err(Broken::new(ErrorCode::DockerError, detail, fix))
        }
        (None, Some("running")) => Ok(format!("the engine reports that {name} is running")),
        (None, Some(state)) => {
            let detail = format!("the engine reports that {name} is {state}");
            let fix = fix_of(ErrorCode::ContainerExited, &seat.instance.id.replica);
            Err(Broken::new(ErrorCode::ContainerExited, detail, fix))
        }
        (None, None) => {
            let detail = format!("the engine has no container {name}");
            let fix = "the node recreates it automatically; try again in a few seconds";
            Err(Broken::new(ErrorCode::ContainerExited, detail, fix))
        }
    };
    chain.add(step, &host, link);
}

fn network(view: View<'_>, way: &Way<'_>) -> Link {
    let own_way = |seat: &Seat<'_>| {
        let name = &seat.instance.id.replica;
        let what = match seat.mode {
            NetworkMode::Host => "uses the host's network, which JACO does not filter",
            NetworkMode::None => "has no network",
            _ if seat.networks.is_empty() => "belongs to a revision that is no longer stored",
            _ => return None,
        };
        let fix = "give the service networks instead of network_mode".to_owned();
        Some(Broken::new("no_network", format!("{name} {what}"), fix))
    };
    if let Some(broken) = own_way(&way.source).or_else(|| own_way(&way.target)) {
        return Err(broken);
    }
    if let Some(scope) = &way.scope {
        return Ok(format!("both are in the network {scope}"));
    }
    let (source, target) = (way.source.instance, way.target.instance);
    let of = |seat: &Seat<'_>| {
        format!("{} is in {}", seat.instance.id.replica, networks(seat.networks.keys()))
    };
    let both = format!("{}, {}", of(&way.source), of(&way.target));
    let what = match source.deployment == target.deployment {
        true => "no network in common",
        false => "deployments are isolated",
    };
    let here = (&source.deployment, &source.service);
    let there = (&target.deployment, &target.service);
    let fix = view.wall_fix(&here, &there, way.target.networks.keys());
    Err(Broken::new("cross_scope", format!("{what}: {both}"), fix))
}

fn addresses(view: View<'_>, way: &Way<'_>, scope: &Scope) -> Link {
    let at = |seat: &Seat<'_>| {
        let address = seat.networks.get(scope).copied().flatten();
        let block = view.block(scope, seat.node());
        match (address, block) {
            (Some(address), Some(block)) if block.net.contains(&address) => {
                Ok(format!("{address} in {} of {}", block.net, view.host(seat.node())))
            }
            (Some(address), _) => Err(format!(
                "{} has {address}, which is not in a block of {scope} on {}",
                seat.name(),
                view.host(seat.node())
            )),
            (None, _) => Err(format!("{} has no address in {scope} yet", seat.name())),
        }
    };
    let both = at(&way.source).and_then(|from| Ok((from, at(&way.target)?)));
    let (from, to) = both.map_err(|detail| {
        let fix = "addresses are assigned when the container starts; run `jaco why` on the replica \
                   to see what it is waiting for";
        Broken::new("no_address", detail, fix)
    })?;
    Ok(format!("from {from} to {to}"))
}

/// JACO does not filter ports within a network, so this checks only that the target is ready.
fn port_link(way: &Way<'_>, port: Option<&Port>) -> Link {
    let status = &way.target.instance.status;
    let replica = &way.target.instance.id.replica;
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
    Err(Broken::new(code, detail, format!("run `jaco why {replica}` for details")))
}
