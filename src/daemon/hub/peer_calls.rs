//! RPCs between members: forwarded commands and reads, liveness probes, snapshots and removal
//! notices.

use super::{CommandResult, Hub, Inner};
use jaco_kit_core::OpId;
use jaco_liveness_core::Heartbeat;
use jaco_model::command::Reply;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::tls::RosterEntry;
use jaco_wire::peer::Method;
use jaco_wiring::Peer;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::oneshot;

impl Hub {
    /// Handles a command that a peer forwarded.
    pub(crate) fn forwarded(
        &self,
        from: &NodeId,
        data: &[u8],
        reply_tx: oneshot::Sender<CommandResult>,
    ) {
        let now = self.now();
        let steps = {
            let mut inner = self.inner.borrow_mut();
            let call_id = inner.call_id();
            inner.pending_commands.insert(call_id, reply_tx);
            inner.member.forwarded(now, from, call_id, data)
        };
        self.run(steps);
    }

    /// Handles a peer's probe and returns this node's heartbeat.
    pub(crate) fn handle_probe(&self, from: NodeId, heartbeat: Heartbeat) -> Heartbeat {
        self.observe_heartbeat(&from, &heartbeat);
        let now = self.now();
        let inner = self.inner.borrow();
        let input = jaco_liveness_core::Input::ProbeReceived { from, heartbeat };
        inner.shells.liveness.send(input);
        let applied_index = inner.member.state().applied_index;
        inner
            .member
            .complete_heartbeat(now, Heartbeat { applied_index, ..inner.last_heartbeat.clone() })
    }

    /// Passes a peer's heartbeat to the wiring, which compares the state hashes.
    fn observe_heartbeat(&self, from: &NodeId, heartbeat: &Heartbeat) {
        let now = self.now();
        let steps = self.inner.borrow_mut().member.heartbeat_received(now, from, heartbeat);
        self.run(steps);
    }

    /// Installs a snapshot from the leader. `installed` receives true once it is durable and
    /// applied.
    pub(crate) fn install_snapshot(
        &self,
        message: Box<jaco_raft_core::eraftpb::Message>,
        installed: oneshot::Sender<bool>,
    ) {
        let index = message.get_snapshot().get_metadata().index;
        let is_intact = jaco_wire::verify_snapshot(&message.get_snapshot().data).is_ok();
        let mut inner = self.inner.borrow_mut();
        if !is_intact {
            tracing::warn!(index, "snapshot of a peer is damaged");
            // The leader retries after a failed installation.
            let _ = installed.send(false);
            return;
        }
        let is_known = inner.member.state().applied_index >= index;
        if is_known {
            let _ = installed.send(true);
        } else {
            inner.installing.push((index, installed));
        }
        inner.shells.raft.send(jaco_raft_core::Input::PeerMessage(message));
    }

    /// Returns true if a removal notice is credible: the local log marks this node as leaving, or
    /// the notice comes from the leader. No other peer may make this node remove its containers.
    pub(crate) fn accepts_removal_notice(&self, from: &NodeId) -> bool {
        let inner = self.inner.borrow();
        let own = inner.member.state().nodes.get(&inner.me);
        own.is_some_and(|own| own.leaving.is_some()) || inner.leader.as_ref() == Some(from)
    }

    /// Sends an RPC to a peer.
    pub(crate) async fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        limit: Duration,
    ) -> Result<Vec<u8>, Fault> {
        // Bind the future first, so that the `RefCell` is not borrowed across the await.
        let call = self.inner.borrow().channels.call(node, method, payload, limit);
        call.await
    }

    /// Forwards a command to the leader.
    pub(super) fn forward(&self, op: OpId, to: NodeId, data: Vec<u8>) {
        let hub = self.clone();
        actix::spawn(async move {
            let response = hub.call(&to, Method::Forward, data, FORWARD_TIMEOUT).await;
            let outcome = response.and_then(|bytes| {
                let reply: ForwardReply = serde_json::from_slice(&bytes).map_err(decode_error)?;
                Ok((reply.index, reply.result))
            });
            let steps = hub.inner.borrow_mut().member.forward_completed(op, outcome);
            hub.run(steps);
        });
    }

    pub(super) fn request_read_index(&self, op: OpId, to: NodeId) {
        let hub = self.clone();
        actix::spawn(async move {
            let response = hub.call(&to, Method::ReadIndex, Vec::new(), READ_TIMEOUT).await;
            let result =
                response.and_then(|bytes| serde_json::from_slice(&bytes).map_err(decode_error));
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.read_index_received(now, op, result);
            hub.run(steps);
        });
    }

    pub(super) fn probe(&self, op: OpId, to: NodeId, heartbeat: Heartbeat) {
        let hub = self.clone();
        self.inner.borrow_mut().last_heartbeat = heartbeat.clone();
        actix::spawn(async move {
            let response = hub.call(&to, Method::Ping, heartbeat.encode(), PROBE_TIMEOUT).await;
            let response = response.ok().and_then(|bytes| Heartbeat::decode(&bytes).ok());
            if let Some(heartbeat) = &response {
                hub.observe_heartbeat(&to, heartbeat);
            }
            let input = match response {
                Some(heartbeat) => jaco_liveness_core::Input::ProbeSucceeded { op, heartbeat },
                None => jaco_liveness_core::Input::ProbeFailed { op },
            };
            hub.inner.borrow().shells.liveness.send(input);
        });
    }

    pub(super) fn notify_removed(&self, node: NodeId) {
        let hub = self.clone();
        actix::spawn(async move {
            if let Err(fault) = hub.call(&node, Method::Removed, Vec::new(), READ_TIMEOUT).await {
                tracing::info!(%node, %fault, "cannot notify the removed node");
            }
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.removal_notified(now, node);
            hub.run(steps);
        });
    }
}

impl Inner {
    /// Acknowledges all pending snapshots up to `index`.
    pub(super) fn acknowledge_snapshots(&mut self, index: u64) {
        let waiting = std::mem::take(&mut self.installing);
        for (at, installed) in waiting {
            if at <= index {
                // If the connection is gone, raft learns the progress from later messages.
                let _ = installed.send(true);
            } else {
                self.installing.push((at, installed));
            }
        }
    }
}

pub(super) fn entry(peer: &Peer) -> RosterEntry {
    RosterEntry {
        node: peer.node.clone(),
        raft_id: peer.raft_id,
        address: peer.address.clone(),
        serials: peer.serials.clone(),
        is_current: peer.is_current,
    }
}

/// Timeout of a command forwarded to the leader.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of ReadIndex requests and removal notices.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Matches the longest time that the liveness core waits for a reply.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// The leader's reply to a forwarded command.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForwardReply {
    pub(crate) index: u64,
    pub(crate) result: Result<Reply, Fault>,
}

fn decode_error(error: serde_json::Error) -> Fault {
    Fault::new(ErrorCode::VersionSkew, format!("cannot decode the leader's reply: {error}"))
}
