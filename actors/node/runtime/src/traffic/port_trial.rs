//! Connects to the ports of a container's routes. The socket table alone cannot tell the result: a
//! socket on `::` may refuse IPv4, and the container may filter or redirect a port.

use crate::probe::probe;
use futures_util::future::join_all;
use jaco_model::Millis;
use jaco_model::spec::ProbeCheck;
use jaco_runtime_core::{EngineFault, PortTrial};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const CONNECT_WITHIN: Millis = Millis::secs(2);
const LIST_WITHIN: Millis = Millis::secs(10);

/// Tries all ports at once. Awaits `listeners` only if a port is closed.
pub(crate) async fn try_ports(
    address: &str,
    ports: &BTreeSet<u16>,
    listeners: impl Future<Output = Result<BTreeSet<SocketAddr>, EngineFault>>,
) -> PortTrial {
    let attempts = Vec::from_iter(ports.iter().map(|port| try_port(address, *port)));
    let accepted: BTreeSet<u16> = join_all(attempts).await.into_iter().flatten().collect();
    if accepted == *ports {
        return PortTrial { accepted, listeners: None };
    }
    let listeners = tokio::time::timeout(LIST_WITHIN.std(), listeners).await;
    PortTrial { accepted, listeners: listeners.ok().and_then(Result::ok) }
}

/// Returns the port if it accepts a connection.
async fn try_port(address: &str, port: u16) -> Option<u16> {
    probe(address, &ProbeCheck::Tcp { port }, CONNECT_WITHIN).await.is_ok().then_some(port)
}
