//! The ports on which the proxy must reach a service, and those that a change would take from
//! visitors. Nodes and the scheduler decide by them (ADR 0086).

use jaco_model::entity::{Instance, RoutePorts};
use jaco_model::spec::{DeploymentSpec, NetworkMode, RouteSpec};
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_state::State;
use std::collections::BTreeSet;

/// Returns the ports to which the proxy sends requests, as a route's target or its `forward_auth`.
pub fn routed_ports(spec: &DeploymentSpec, service: &ServiceName) -> BTreeSet<u16> {
    spec.routes
        .with_upstream(service)
        .flat_map(|route| ports_of(route, service))
        .flatten()
        .collect()
}

/// Returns the ports by which a service is judged: its own, or those of the service whose only
/// sidecar it is.
pub fn judged_ports(spec: &DeploymentSpec, service: &ServiceName) -> BTreeSet<u16> {
    routed_ports(spec, routed_service(spec, service))
}

/// Returns true if another service shares its network. That one starts only after this one is
/// ready, and may be the one that opens the port.
pub fn has_sidecar(spec: &DeploymentSpec, service: &ServiceName) -> bool {
    spec.services.sidecars_of(service).len() > 0
}

/// Returns the closed ports whose visitors were served under `earlier`, on the ports `was_open`.
pub fn lost_route_ports(
    earlier: &DeploymentSpec,
    current: &DeploymentSpec,
    service: &ServiceName,
    was_open: &BTreeSet<u16>,
    closed: &BTreeSet<u16>,
) -> BTreeSet<u16> {
    let service = routed_service(current, service);
    let ports = routed_ports(current, service);
    let mut expected = &ports & was_open;
    for (old, route) in counterparts(earlier, current, service) {
        for (old_port, port) in ports_of(old, service).into_iter().zip(ports_of(route, service)) {
            if old_port.is_some_and(|old_port| was_open.contains(&old_port)) {
                expected.extend(port);
            }
        }
    }
    // A route whose name has changed together with its port has no counterpart.
    let earlier_ports = routed_ports(earlier, service);
    if ports.is_subset(closed) && !earlier_ports.is_disjoint(was_open) {
        expected.extend(ports.difference(&earlier_ports));
    }
    &expected & closed
}

/// Returns the ports on which a service gets visitors whom another one has served under `earlier`.
pub fn inherited_route_ports(
    state: &State,
    earlier: &DeploymentSpec,
    current: &DeploymentSpec,
    service: &ServiceName,
) -> BTreeSet<u16> {
    let service = routed_service(current, service);
    let mut inherited = BTreeSet::new();
    for (old, route) in counterparts(earlier, current, service) {
        for (old_upstream, port) in old.upstreams().into_iter().zip(ports_of(route, service)) {
            if let Some((other, old_port)) = old_upstream
                && other != service
                && has_served(state, current, other, old_port)
            {
                inherited.extend(port);
            }
        }
    }
    inherited
}

/// A removed service is presumed to have served, since its reports go with it.
fn has_served(state: &State, current: &DeploymentSpec, service: &ServiceName, port: u16) -> bool {
    if !current.services.contains_key(service) {
        return true;
    }
    let key = (current.name.clone(), service.clone());
    let past = state.replicas_of(&key).flat_map(|replica| &replica.past);
    let instances = state.instances_of_service(&key).map(|instance| &**instance).chain(past);
    let mut reports = instances.filter_map(|instance| instance.status.route_ports.as_deref());
    reports.any(|found| found.open.contains(&port))
}

/// Pairs earlier routes with the service's current ones that have the same domain and path.
fn counterparts<'a>(
    earlier: &'a DeploymentSpec,
    current: &'a DeploymentSpec,
    service: &ServiceName,
) -> Vec<(&'a RouteSpec, &'a RouteSpec)> {
    let own = current.routes.with_upstream(service);
    own.filter_map(|route| Some((earlier.routes.at_address_of(route)?, route))).collect()
}

/// Returns true if the program has finished its start, and listens in the wrong place: on a closed
/// port at another address, or anywhere while its checks pass.
pub fn listens_elsewhere(found: &RoutePorts) -> bool {
    let mut listeners = found.listeners.iter().flatten();
    listeners.any(|listener| found.passes_checks || found.closed.contains(&listener.port()))
}

/// Returns true if the program may still be installing or migrating: a port is closed, and no
/// socket looks like its server in the wrong place.
pub fn may_listen_later(found: &RoutePorts) -> bool {
    let mut listeners = found.listeners.iter().flatten();
    let has_other_server = listeners
        .any(|listener| !listener.ip().is_loopback() && !found.open.contains(&listener.port()));
    !found.closed.is_empty() && !has_other_server && !listens_elsewhere(found)
}

/// Returns the fault of an instance that accepts no connections on a port of the current routes.
pub fn unreachable_by_routes(state: &State, instance: &Instance) -> Option<Fault> {
    let found = instance.status.route_ports.as_deref()?;
    let current = state.current(&instance.deployment)?;
    let closed = &found.closed & &judged_ports(&current.spec, &instance.service);
    if closed.is_empty() {
        return None;
    }
    Some(closed_route_fault(&closed, found))
}

/// Builds the fault that names the closed `ports`, and the addresses on which the program listens.
pub fn closed_route_fault(ports: &BTreeSet<u16>, found: &RoutePorts) -> Fault {
    let listens = match found.listeners.as_deref() {
        None => String::new(),
        Some([]) => ": the program listens on no TCP port".to_owned(),
        Some(listeners) => format!(": the program listens on {}", join(listeners)),
    };
    let numbers = join(ports);
    let subject = if ports.len() == 1 {
        format!("port {numbers} of its route")
    } else {
        format!("ports {numbers} of its routes")
    };
    Fault::new(ErrorCode::StartTimeout, format!("the proxy cannot connect to {subject}{listens}"))
        .with_route_ports(numbers)
        .with("hint", remedy(ports, found))
}

fn remedy(ports: &BTreeSet<u16>, found: &RoutePorts) -> &'static str {
    let mut listeners = found.listeners.iter().flatten();
    match listeners.find(|listener| ports.contains(&listener.port())) {
        Some(listener) if listener.is_ipv4() && listener.ip().is_unspecified() => {
            "look for a firewall in the container or on its host"
        }
        Some(_) => "have the program listen on 0.0.0.0",
        None => {
            "have the program listen on 0.0.0.0 at the route's port, or correct the route; raise \
             `start_limit` if it needs more time"
        }
    }
}

fn join(values: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(values.into_iter().map(|value| value.to_string())).join(", ")
}

/// Returns the ports of the route's target and of its `forward_auth`, if they are the service's.
fn ports_of(route: &RouteSpec, service: &ServiceName) -> [Option<u16>; 2] {
    route.upstreams().map(|upstream| {
        let (name, port) = upstream?;
        (name == service).then_some(port)
    })
}

/// Of several sidecars none is judged, since the one that opens the port may wait for the others.
fn routed_service<'a>(spec: &'a DeploymentSpec, service: &'a ServiceName) -> &'a ServiceName {
    match spec.services.get(service).map(|own| &own.container.network_mode) {
        Some(NetworkMode::Service(host)) if spec.services.sidecars_of(host).len() == 1 => host,
        _ => service,
    }
}
