//! A visit: from a proxy's table through the tunnels to `web`, and by its name on to the database.
//!
//! Visitors reach each host on a public link that never fails. A visit has a request for each replica
//! that the proxy can connect to, so it fails if one of them lacks the database.

use super::site::{DATABASE, DOMAIN, listen_address};
use crate::event::HostId;
use crate::world::{World, mesh};
use jaco_dns_core::{Answer, QueryName, Question, answer, kind};
use jaco_ingress_core::Endpoint;
use jaco_ingress_core::route_watch::Failure;
use jaco_model::entity::RouteCause;
use jaco_runtime_core::ContainerFacts;
use std::net::Ipv4Addr;

/// The reason why a visitor is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VisitError {
    /// No proxy accepts, or its table lacks the route.
    NoRoute,
    /// The proxy answers itself.
    Gateway(RouteCause),
    /// The replica on this host answers with 500.
    NoDatabase(HostId),
}

/// Visits the site at a host, whose proxy counts the result.
pub(super) fn visit(world: &mut World, host: HostId) -> Result<(), VisitError> {
    let result = load_page(world, host);
    if world.networks.as_ref().is_some_and(|scenario| !scenario.is_quiet) {
        count_visit(world, host, result);
    }
    result
}

fn load_page(world: &World, host: HostId) -> Result<(), VisitError> {
    let mut result = Err(VisitError::Gateway(RouteCause::NoReplica));
    for endpoint in endpoints(world, host).ok_or(VisitError::NoRoute)? {
        match connect_from_proxy(world, host, endpoint) {
            Ok(server) if query_database(world, server, endpoint.address).is_none() => {
                return Err(VisitError::NoDatabase(server));
            }
            Ok(_) => result = Ok(()),
            Err(cause) => result = result.or(Err(VisitError::Gateway(cause))),
        }
    }
    result
}

pub(super) fn endpoints(world: &World, host: HostId) -> Option<&[Endpoint]> {
    let proxy = world.host(host).proxies.running.values().find(|proxy| proxy.accepts())?;
    let table = proxy.table.as_ref()?;
    let route = table.virtual_hosts.host(DOMAIN)?.routes.best("/")?;
    let service = table.service(&route.deployment, &route.spec.target.as_ref()?.service)?;
    Some(service.endpoints.as_slice())
}

/// Returns the host of the replica that has accepted the connection.
pub(crate) fn connect_from_proxy(
    world: &World,
    host: HostId,
    endpoint: &Endpoint,
) -> Result<HostId, RouteCause> {
    // A local replica needs no address on the mesh.
    let source = mesh::mesh_address(world, host).unwrap_or(Ipv4Addr::UNSPECIFIED);
    connect(world, host, source, endpoint.address)
}

/// Returns the host on which the container with the address `client` reaches the database.
fn query_database(world: &World, host: HostId, client: Ipv4Addr) -> Option<HostId> {
    let process = world.host(host).running()?;
    let name = QueryName::from_text(DATABASE)?;
    let question = Question { name: &name, kind: kind::A };
    let Answer::Addresses(addresses) = answer(&process.zones, client, question) else {
        return None;
    };
    let resolved = addresses.first()?;
    // The firewall translates the address of a slot to that of its container.
    let policy = process.cores.firewall.core.policy()?;
    let target = policy.slot_targets.get(resolved).unwrap_or(resolved);
    connect(world, host, client, *target).ok()
}

fn connect(
    world: &World,
    from: HostId,
    source: Ipv4Addr,
    target: Ipv4Addr,
) -> Result<HostId, RouteCause> {
    let is_local = container_at(world, from, target).is_some();
    let to = if is_local { Some(from) } else { mesh::round_trip(world, from, source, target) };
    let to = to.ok_or(RouteCause::Unreachable)?;
    let container = container_at(world, to, target).ok_or(RouteCause::Unreachable)?;
    let accepts = listen_address(world, to, &container.id) == Some(Ipv4Addr::UNSPECIFIED);
    if accepts { Ok(to) } else { Err(RouteCause::Refused) }
}

fn container_at(world: &World, host: HostId, address: Ipv4Addr) -> Option<&ContainerFacts> {
    let address = address.to_string();
    let mut containers = world.host(host).engine.containers();
    containers.find(|facts| facts.addresses.values().any(|own| *own == address))
}

fn count_visit(world: &mut World, host: HostId, result: Result<(), VisitError>) {
    let mut proxies = world.host_mut(host).proxies.running.values_mut();
    let Some(proxy) = proxies.find(|proxy| proxy.accepts()) else { return };
    match result {
        Ok(()) | Err(VisitError::NoDatabase(_)) => proxy.visits.record_answers(1),
        Err(VisitError::Gateway(cause)) => {
            proxy.visits.record_failure(Failure { cause, is_auth: false });
        }
        Err(VisitError::NoRoute) => {}
    }
}
