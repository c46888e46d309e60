//! Tests that this host forwards the packets of its containers, by having peers send some.
//!
//! Such a packet takes the way of a request from another node's ingress: through the mesh, every
//! firewall of this host and a bridge, and back. Only containers that answer this host directly are
//! tried, so a failure is never the container's.

use super::Hub;
use crate::ping::Pinger;
use futures_util::future::join_all;
use jaco_liveness_core::health::Outcome;
use jaco_model::entity::{Defect, NodeStatus};
use jaco_model::{Fault, NodeId};
use jaco_netmesh_core::PathCondition;
use jaco_peers::rpc::{Call, Method};
use jaco_queries::{forwarding_targets, is_container_address};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

const FORWARDING_SWITCH: &str = "/proc/sys/net/ipv4/ip_forward";

/// The most containers of one check.
const TARGETS_MAX: usize = 3;

/// The number of peers that must fail, so that the firewall of one is not taken for this host's.
const PEERS: usize = 2;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Has a peer send packets to these containers of the caller. The reply tells whether any has
/// answered, and is `None` if the peer could not try.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReachContainers(Vec<SocketAddrV4>);

impl Call for ReachContainers {
    const METHOD: Method = Method::ReachContainers;
    const TIMEOUT: Duration = Duration::from_secs(8);
    type Reply = Option<bool>;
}

impl ReachContainers {
    pub(crate) async fn serve(
        self,
        state: Arc<State>,
        from: NodeId,
    ) -> Result<Option<bool>, Fault> {
        let mut targets = self.0;
        targets.retain(|target| is_container_address(&state, &from, *target.ip()));
        targets.truncate(TARGETS_MAX);
        let answers = join_all(targets.into_iter().map(answers_from_afar)).await;
        Ok(answers.into_iter().flatten().max())
    }
}

impl Hub {
    pub(super) async fn check_packets(&self) -> Outcome {
        // The engine turns forwarding on when it starts.
        if self.inner.borrow().engine.engine().is_none() {
            return Outcome::Unknown;
        }
        if tokio::fs::read(FORWARDING_SWITCH).await.is_ok_and(|value| value.starts_with(b"0")) {
            return Outcome::Failed(Defect::NO_FORWARDING.to_owned());
        }
        let (connected, cut_off) = self.peers_by_mesh_path();
        if connected.is_empty() && cut_off.len() >= PEERS {
            return Outcome::Failed(Defect::NO_MESH.to_owned());
        }
        let targets = if connected.is_empty() { Vec::new() } else { self.live_targets().await };
        if targets.is_empty() {
            return Outcome::Passed;
        }
        let mut outcome = Outcome::Unknown;
        for peer in connected.iter().take(PEERS) {
            match self.rpc().call(peer, ReachContainers(targets.clone())).await {
                Ok(Some(true)) => return Outcome::Passed,
                Ok(Some(false)) => {
                    let cause = "they answer their host, but not the other nodes";
                    outcome = Outcome::Failed(cause.to_owned());
                }
                Ok(None) | Err(_) => return Outcome::Unknown,
            }
        }
        outcome
    }

    /// Returns the healthy peers to which the mesh carries packets, and those to which it does not.
    fn peers_by_mesh_path(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let inner = self.inner.borrow();
        let mut connected = Vec::new();
        let mut cut_off = Vec::new();
        for path in &inner.channels.mesh.borrow().paths {
            let peer = inner.member.state().nodes.get(&path.node);
            let is_ready = peer.is_some_and(|peer| peer.status == NodeStatus::Ready);
            if !is_ready || inner.channels.suspects.borrow().contains(&path.node) {
                continue;
            }
            let list = match path.condition {
                PathCondition::Ok | PathCondition::SmallOnly => &mut connected,
                PathCondition::OneWay | PathCondition::Dead => &mut cut_off,
            };
            list.push(path.node.clone());
        }
        // Each node begins with its successor, which spreads the work.
        let first = connected.iter().position(|peer| *peer > inner.me).unwrap_or(0);
        connected.rotate_left(first);
        (connected, cut_off)
    }

    /// Returns some containers that answer this host.
    async fn live_targets(&self) -> Vec<SocketAddrV4> {
        let state = self.state();
        let me = self.inner.borrow().me.clone();
        let mut targets = Vec::new();
        for target in forwarding_targets(&state, &me).take(TARGETS_MAX) {
            if answers_ping(target).await == Some(true) {
                targets.push(target);
            }
        }
        targets
    }
}

/// Tries a connection after the ping, because a firewall may drop nothing but ICMP.
async fn answers_from_afar(target: SocketAddrV4) -> Option<bool> {
    if answers_ping(target).await? {
        return Some(true);
    }
    if target.port() == 0 {
        return Some(false);
    }
    Some(matches!(timeout(REPLY_TIMEOUT, TcpStream::connect(target)).await, Ok(Ok(_))))
}

/// Returns `None` if this process cannot ping.
async fn answers_ping(target: SocketAddrV4) -> Option<bool> {
    let pinger = Pinger::open().ok()?;
    Some(matches!(timeout(REPLY_TIMEOUT, pinger.ping(*target.ip())).await, Ok(Ok(()))))
}
