//! Finds the ways in which a new spec lets requests reach a service past a guard that they had.
//!
//! | change | example |
//! |---|---|
//! | a route drops a guard, or empties it | no `basic_auth`, `ip_allow: 0.0.0.0/0`, another auth service |
//! | a route goes, and a wider one takes its requests | `/admin` is removed beside `/` |
//! | a new route takes requests from a guarded one | an open `/api` below a guarded `/` |
//! | a service that was guarded everywhere gets an open way in | a second domain, a published port |
//! | a private port becomes public, and the file does not ask for it | a database gets an image of another name |
//!
//! Users, addresses and limits that change within a guard are ordinary edits. Tested in
//! `route_changes.rs`.

use ipnet::IpNet;
use jaco_model::ServiceName;
use jaco_model::spec::{DeploymentSpec, ForwardAuth, PortSpec, Protocol, RouteOptions, RouteSpec};
use jaco_state::route_for;

/// The guards that decide who gets in.
const ACCESS_GUARDS: [&str; 3] = ["ip_allow", "basic_auth", "forward_auth"];

/// Describes each loss when `after` replaces `before`.
pub(crate) fn lost_guards(before: &DeploymentSpec, after: &DeploymentSpec) -> Vec<String> {
    let guarded = before.routes.iter().filter(|old| is_guarded(old));
    let mut found: Vec<String> = guarded.filter_map(|old| of_old_route(old, after)).collect();
    found.extend(after.routes.iter().filter_map(|new| of_new_route(before, new)));
    let earlier_ports = before.services.values().flat_map(|service| &service.ports);
    let private = Vec::from_iter(earlier_ports.filter(|old| old.options.is_private));
    for service in after.services.values() {
        for port in &service.ports {
            found.extend(of_port(before, &service.name, port));
            found.extend(of_private_port(&private, port));
        }
    }
    found
}

fn is_guarded(route: &RouteSpec) -> bool {
    route.options.has_guards() || !route.options.vouched_headers.is_empty()
}

/// Traces the requests of a guarded route into the new spec.
fn of_old_route(old: &RouteSpec, after: &DeploymentSpec) -> Option<String> {
    for path in old.sample_paths() {
        let place = match &path[old.path.len()..] {
            "" => "",
            "/*" => " below it",
            _ => " for longer names",
        };
        let Some(new) = route_for(after, &old.domain, &path) else { continue };
        let lost = missing(old, new);
        if !lost.is_empty() {
            return Some(format!("{}{} loses {}{place}", old.domain, old.path, lost.join(" and ")));
        }
    }
    None
}

/// Compares a route with the one that had its requests, or else with all routes to its service.
fn of_new_route(before: &DeploymentSpec, new: &RouteSpec) -> Option<String> {
    let service = new.service()?;
    let address = format!("{}{}", new.domain, new.path);
    match route_for(before, &new.domain, &new.path) {
        Some(old) if old.service() == Some(service) => {
            let lost = missing(old, new);
            if lost.is_empty() || old.has_address_of(new) {
                return None;
            }
            Some(format!("{address} loses {}", lost.join(" and ")))
        }
        Some(_) | None => {
            let earlier = before.routes.to_service(service);
            let mut lacking = common_guards(&earlier.collect::<Vec<_>>());
            lacking.retain(|guard| !has_guard(&new.options, guard));
            bypass(&address, service, &lacking)
        }
    }
}

/// Reports a port that only guarded routes led to, and that is published to other hosts.
fn of_port(before: &DeploymentSpec, service: &ServiceName, port: &PortSpec) -> Option<String> {
    let is_open = |other: &PortSpec| {
        other.target == port.target
            && other.protocol == Protocol::Tcp
            && other.published.is_some()
            && !other.host_ip.is_some_and(|address| address.is_loopback())
    };
    if !is_open(port) || before.services.get(service)?.ports.iter().any(is_open) {
        return None;
    }
    let leads_there =
        |route: &&RouteSpec| route.target.as_ref().is_some_and(|target| target.port == port.target);
    let routes = before.routes.to_service(service).filter(leads_there);
    let guards = common_guards(&routes.collect::<Vec<_>>());
    bypass(&format!("the published port {}", port.published?), service, &guards)
}

/// Reports a port that was private, and is open to all although it still names no address.
fn of_private_port(private: &[&PortSpec], port: &PortSpec) -> Option<String> {
    let published = port.published?;
    if port.host_ip.is_some() || port.options.is_private {
        return None;
    }
    let was_private =
        private.iter().any(|old| old.published == port.published && old.protocol == port.protocol);
    was_private.then(|| format!("port {published} was private, and is opened to the internet"))
}

fn bypass(way: &str, service: &ServiceName, guards: &[&str]) -> Option<String> {
    if guards.is_empty() {
        return None;
    }
    Some(format!("{way} reaches {service} without {}", guards.join(" and ")))
}

/// Returns the access guards that all of the routes have, and none if there is no route.
fn common_guards(routes: &[&RouteSpec]) -> Vec<&'static str> {
    let is_common = |guard: &&str| {
        !routes.is_empty() && routes.iter().all(|route| has_guard(&route.options, guard))
    };
    ACCESS_GUARDS.into_iter().filter(is_common).collect()
}

/// Names the protections of `old` that `new` lacks, if it leads to the same place.
fn missing(old: &RouteSpec, new: &RouteSpec) -> Vec<String> {
    if new.target.is_none() || (old.service() != new.service() && !old.has_address_of(new)) {
        return Vec::new();
    }
    let (old, new) = (&old.options, &new.options);
    // Maintenance is meant to end.
    let lasting = old.guards().filter(|guard| *guard != "maintenance" && has_guard(old, guard));
    let mut lost: Vec<String> =
        lasting.filter(|guard| !has_guard(new, guard)).map(str::to_owned).collect();
    if let (Some(old), Some(new)) = (&old.forward_auth, &new.forward_auth)
        && !asks_the_same(old, new)
    {
        lost.push(format!("its forward_auth to {}:{}", old.service, old.port));
    }
    let headers = old.vouched_headers.iter().filter(|name| !new.vouched_headers.contains(name));
    lost.extend(headers.map(|name| format!("the protection of the header {name}")));
    lost
}

/// Returns true if the options have a guard, and it can refuse something.
fn has_guard(options: &RouteOptions, guard: &str) -> bool {
    if guard == "ip_allow" && admits_all(&options.ip_allow) {
        return false;
    }
    options.guards().any(|name| name == guard)
}

/// Returns true if the networks together cover all of IPv4 or all of IPv6.
fn admits_all(networks: &Vec<IpNet>) -> bool {
    IpNet::aggregate(networks).iter().any(|network| network.prefix_len() == 0)
}

/// Any other service, port or path may answer every question with 200.
fn asks_the_same(old: &ForwardAuth, new: &ForwardAuth) -> bool {
    old.deployment == new.deployment
        && old.service == new.service
        && old.port == new.port
        && old.path == new.path
}
