//! Pings through the uplink for the entry, and dials the other nodes for the ingress.

use super::Inner;
use crate::ping::Pinger;
use futures_util::future::join_all;
use jaco_entry_core::HostNetwork;
use jaco_ingress_core::Dialed;
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// Longer than the 3 s after which the kernel gives up on a neighbour.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

impl Inner {
    pub(super) fn ping_uplink(&self, op: OpId, targets: Vec<Ipv4Addr>) {
        let core = self.shells.entry.clone();
        task::spawn_local(task::operation(async move {
            let answers = join_all(targets.into_iter().map(answers_ping)).await;
            let result = if answers.contains(&true) { Ok(()) } else { Err("no answer".to_owned()) };
            let input = jaco_entry_core::Input::Finished { op, result };
            core.send(input);
        }));
    }

    pub(super) fn dial_peers(&self, op: OpId, peers: Vec<(NodeId, String)>) {
        let core = self.shells.ingress.clone();
        task::spawn_local(task::operation(async move {
            // Without its links, no peer counts as absent.
            let host = &jaco_entry::read_host().await.unwrap_or_default();
            let dials = peers
                .into_iter()
                .map(|(node, address)| async move { (node, dial(host, &address).await) });
            let peers = join_all(dials).await.into_iter().collect();
            let input = jaco_ingress_core::Input::PeersDialed { op, peers };
            core.send(input);
        }));
    }
}

async fn answers_ping(target: Ipv4Addr) -> bool {
    let Ok(pinger) = Pinger::open() else { return false };
    matches!(timeout(PING_TIMEOUT, pinger.ping(target)).await, Ok(Ok(())))
}

async fn dial(host: &HostNetwork, address: &str) -> Dialed {
    let error = match timeout(DIAL_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return Dialed::Answers,
        Ok(Err(error)) => error.kind(),
        Err(_) => return Dialed::Silent,
    };
    if error == ErrorKind::ConnectionRefused {
        Dialed::Answers
    } else if error == ErrorKind::HostUnreachable && is_on_connected_link(host, address) {
        Dialed::Absent
    } else {
        Dialed::Silent
    }
}

fn is_on_connected_link(host: &HostNetwork, address: &str) -> bool {
    let Ok(address) = address.parse::<SocketAddr>() else { return false };
    host.interfaces.iter().any(|interface| {
        interface.has_carrier
            && interface.mac.is_some()
            && interface.addresses.iter().any(|own| own.contains(&address.ip()))
    })
}
