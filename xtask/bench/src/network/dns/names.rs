//! The DNS records and client addresses of the benchmark.

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use jaco_dns_core::{Attachment, ContainerEntry, ServiceEntry, ZoneInput, Zones};
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;

/// The bridge and the address that the server listens on.
pub(super) const BRIDGE: &str = "jaco-bench";
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 84, 0, 1);
/// Prefix length of the bridge's block.
pub(super) const LENGTH: u8 = 22;
/// Number of client addresses. Their rate limits add up to 500,000 queries per second.
pub(super) const CONTAINERS: u16 = 500;
/// Number of services, each with one replica on another node.
const SERVICES: u16 = 100;
const DEPLOYMENT: &str = "webshop";

/// Returns the address of a client.
pub(super) fn container(number: u16) -> Ipv4Addr {
    Ipv4Addr::from_bits(GATEWAY.to_bits() + 1 + u32::from(number))
}

/// All names and their addresses.
pub(super) fn hosts() -> impl Iterator<Item = (String, Ipv4Addr)> {
    let address = |number: u16| Ipv4Addr::from_bits(0x0a54_0800 + u32::from(number));
    (0..SERVICES).map(move |number| (format!("{}.{}", service(number), zone()), address(number)))
}

pub(super) fn zone() -> String {
    format!("{DEPLOYMENT}.jaco.internal")
}

fn service(number: u16) -> String {
    format!("service-{number}")
}

/// Returns a query for each name, with the expected address.
pub(super) fn queries() -> Result<Vec<(Vec<u8>, Ipv4Addr)>> {
    hosts().map(|(name, address)| Ok((query(&name)?, address))).collect()
}

/// Encodes an A query with recursion desired and id 0 (RFC 1035, 4.1).
fn query(name: &str) -> Result<Vec<u8>> {
    let mut message = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        message.push(u8::try_from(label.len()).context("a long label")?);
        message.extend_from_slice(label.as_bytes());
    }
    message.extend_from_slice(&[0, 0, 1, 0, 1]);
    Ok(message)
}

/// Builds the same records for JACO's responder.
pub(super) fn zones() -> Result<Zones> {
    let deployment = DeploymentName::new(DEPLOYMENT);
    let scope = Scope::new(deployment.clone(), "default");
    let entry = |service: String, address: Ipv4Addr, is_local| ContainerEntry {
        replica: format!("{service}-1"),
        deployment: deployment.clone(),
        service,
        networks: [(scope.clone(), Attachment { address: Some(address), ..Attachment::default() })]
            .into(),
        ports: Vec::new(),
        is_running: true,
        is_ready: true,
        is_local,
        shares_namespace: false,
        needs_direct_addresses: false,
        forwarders: Vec::new(),
    };
    let clients =
        (0..CONTAINERS).map(|number| entry(format!("ask-{number}"), container(number), true));
    let targets = (0..).zip(hosts()).map(|(at, (_, address))| entry(service(at), address, false));
    let containers: Vec<ContainerEntry> = clients.chain(targets).collect();
    let services = containers.iter().map(|container| ServiceEntry {
        deployment: deployment.clone(),
        name: container.service.clone(),
        networks: [(scope.clone(), Vec::new())].into(),
        ports: Vec::new(),
    });
    let description = ZoneInput {
        pool: Some("10.80.0.0/12".parse().context("no prefix")?),
        deployments: [deployment.clone()].into(),
        services: services.collect(),
        containers,
        ..ZoneInput::default()
    };
    Ok(Zones::build(&description, 1))
}

pub(super) fn shared_zones() -> Result<Arc<Zones>> {
    zones().map(Arc::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_dns_core::{Transport, respond_locally};

    #[test]
    fn every_query_is_answered_for_the_first_and_the_last_client() {
        let zones = zones().unwrap();
        for (query, address) in queries().unwrap() {
            for number in [0, CONTAINERS - 1] {
                let answer = respond_locally(&zones, container(number), &query, Transport::Udp);
                assert!(answer.unwrap().ends_with(&address.octets()));
            }
        }
    }
}
