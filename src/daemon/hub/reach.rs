//! Pings through the uplink for the entry, and dials the other nodes for the ingress.

use super::Inner;
use crate::peer_dial::dial;
use crate::ping::Pinger;
use futures_util::future::join_all;
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::time::timeout;

const PING_TIMEOUT: Duration = Duration::from_secs(1);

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
    matches!(timeout(PING_TIMEOUT, pinger.await_echo(target)).await, Ok(Ok(())))
}
