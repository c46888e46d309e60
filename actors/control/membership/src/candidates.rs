//! Listens on the addresses that this node might adopt, and has its peers connect to them.

use crate::address::automatic_port;
use crate::calls::ConnectBack;
use crate::{Driver, Host};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use jaco_kit::{error_chain, task};
use jaco_membership_core::Input;
use jaco_model::NodeId;
use jaco_peers::transport::Peers;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{IpAddr, SocketAddr};

/// The further listeners of the peer port.
#[derive(Debug, Default)]
pub(crate) struct Listeners(BTreeMap<IpAddr, task::AbortOnDrop>);

impl Listeners {
    pub(crate) fn set(&mut self, host: &Host, transport: &Peers, candidates: &[IpAddr]) {
        let Some(port) = automatic_port(&host.config.cluster_addr) else { return };
        self.0.retain(|ip, _| candidates.contains(ip));
        for ip in candidates {
            let Entry::Vacant(entry) = self.0.entry(*ip) else { continue };
            match transport.listen_also(SocketAddr::new(*ip, port)) {
                Ok(listener) => {
                    entry.insert(listener);
                }
                Err(error) => tracing::warn!(error = error_chain(&error), "cannot try an address"),
            }
        }
    }
}

pub(crate) async fn request_connections(
    driver: Driver,
    candidates: Vec<IpAddr>,
    peers: Vec<NodeId>,
) -> Input {
    let results = join_all(candidates.iter().map(|ip| reached_by_any(&driver, &peers, *ip))).await;
    Input::ReachedAt(results.into_iter().flatten().collect())
}

async fn reached_by_any(driver: &Driver, peers: &[NodeId], ip: IpAddr) -> Option<IpAddr> {
    let requests = peers.iter().map(|peer| is_reached_by(driver, peer, ip));
    FuturesUnordered::from_iter(requests).any(std::future::ready).await.then_some(ip)
}

async fn is_reached_by(driver: &Driver, peer: &NodeId, ip: IpAddr) -> bool {
    let Some(transport) = driver.peers() else { return false };
    let Ok(candidate) = driver.host.resolve_at(ip) else { return false };
    let reply = driver.rpc.call(peer, ConnectBack { address: candidate.public_peer }).await;
    // With `advertise_addr`, the peer dials the same address for every candidate.
    reply.is_ok_and(|has_connected| has_connected && transport.was_reached_at(candidate.peer))
}
