//! Keeps a published port as closed as the later revision has made it.
//!
//! | the later revision | the port |
//! |---|---|
//! | has bound it to one address, or admits only private clients | keeps that limit |
//! | has removed it from its service | stays unpublished |
//! | has replaced it by another port, or by a route that is open to all | returns |
//! | has removed its service | returns with the service |

use crate::State;
use crate::rules::traffic::address::all_host_addresses;
use jaco_model::private_network::is_private;
use jaco_model::spec::{DeploymentSpec, PortMode, PortSpec, RouteSpec, ServiceSpec};
use std::net::{IpAddr, Ipv4Addr};

/// The clients that can reach a published port, the fewest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Exposure {
    Loopback,
    PrivateNetworks,
    Internet,
}

/// Returns the ports of a `service` of `earlier`, restricted by `later`.
pub(super) fn restricted(
    state: &State,
    earlier: &DeploymentSpec,
    service: &ServiceSpec,
    later: &DeploymentSpec,
) -> Vec<PortSpec> {
    let mut ports = Vec::new();
    for port in &service.ports {
        let successors = successors(service, port, later);
        let stays = port.published.is_none()
            || successors.iter().any(|successor| is_as_open(state, successor, port))
            || (successors.is_empty() && !later.services.contains_key(&service.name))
            || has_open_route(earlier, service, port, later);
        if stays {
            ports.push(port.clone());
        } else if successors.is_empty() || port.only_address().is_some() {
            // Another deployment may have this port at the successor's address.
            ports.push(PortSpec { published: None, ..port.clone() });
        } else {
            ports.extend(with_limits_of(port, &successors));
        }
    }
    ports
}

/// Returns the published ports of `later` that have taken the place of `port`: those with its number
/// on the host or in the container, or else the new ones of its service.
fn successors<'a>(
    service: &ServiceSpec,
    port: &PortSpec,
    later: &'a DeploymentSpec,
) -> Vec<&'a PortSpec> {
    let mut same = Vec::new();
    let mut new = Vec::new();
    for other_service in later.services.values() {
        let is_own = other_service.name == service.name;
        for other in &other_service.ports {
            if other.published.is_none() || other.protocol != port.protocol {
                continue;
            }
            if other.published == port.published || (is_own && other.target == port.target) {
                same.push(other);
            } else if is_own && service.ports.iter().all(|own| own.published != other.published) {
                new.push(other);
            }
        }
    }
    if same.is_empty() { new } else { same }
}

fn is_as_open(state: &State, successor: &PortSpec, port: &PortSpec) -> bool {
    let Some(address) = successor.only_address() else {
        return exposure(successor) >= exposure(port);
    };
    // Docker starts no container with an address that its host lacks. Such a mistake is what the
    // rollback has to undo.
    if port.mode == PortMode::Host && !is_on_a_node(state, address) {
        return true;
    }
    port.only_address().is_some() && exposure(successor) >= exposure(port)
}

fn exposure(port: &PortSpec) -> Exposure {
    match port.only_address() {
        Some(address) if address.is_loopback() => Exposure::Loopback,
        Some(address) if is_private(address.into()) => Exposure::PrivateNetworks,
        _ if port.options.is_private => Exposure::PrivateNetworks,
        _ => Exposure::Internet,
    }
}

fn is_on_a_node(state: &State, address: Ipv4Addr) -> bool {
    let mut addresses = state.nodes.values().flat_map(|node| all_host_addresses(&node.facts));
    address.is_loopback() || addresses.any(|own| own == IpAddr::V4(address))
}

/// Returns true if `later` has replaced the port by a route that admits everybody.
fn has_open_route(
    earlier: &DeploymentSpec,
    service: &ServiceSpec,
    port: &PortSpec,
    later: &DeploymentSpec,
) -> bool {
    let is_new = |route: &RouteSpec| !earlier.routes.iter().any(|old| old.has_address_of(route));
    let leads_to_port = |route: &RouteSpec| {
        // The ingress takes over the ports 80 and 443 together, with one route.
        route.target.as_ref().is_some_and(|target| {
            target.service == service.name && (target.port == port.target || port.is_fallback())
        })
    };
    let mut open = later.routes.iter().filter(|route| !route.options.has_guards());
    open.any(|route| is_new(route) && leads_to_port(route))
}

/// Returns `port`, which listens on all addresses, once for each address of the successors.
fn with_limits_of(port: &PortSpec, successors: &[&PortSpec]) -> Vec<PortSpec> {
    let limited = |successor: &PortSpec| {
        let mut limited = PortSpec { host_ip: successor.host_ip, ..port.clone() };
        limited.options.is_private |= successor.options.is_private;
        limited
    };
    // All addresses include each single one, and two such ports would conflict.
    if let Some(everywhere) = successors.iter().find(|other| other.only_address().is_none()) {
        return vec![limited(everywhere)];
    }
    let mut ports = Vec::from_iter(successors.iter().map(|successor| limited(successor)));
    ports.sort_by_key(|port| port.host_ip);
    ports.dedup_by_key(|port| port.host_ip);
    ports
}
