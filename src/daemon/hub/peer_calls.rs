//! The hub's side of the calls between members: forwarded commands and reads, liveness probes,
//! snapshots and removal notices.

use super::{Hub, Inner};
use crate::main_requests::stopping;
use jaco_kit::{Stopwatch, task};
use jaco_kit_core::OpId;
use jaco_liveness_core::Heartbeat;
use jaco_membership::Exit;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Call, Empty, Forward, ForwardReply, Ping, ReadIndex, Removed, Rpc};
use jaco_wiring::Step;
use tokio::sync::oneshot;

impl Hub {
    /// Proposes a command that a peer forwarded.
    pub(crate) async fn handle_forward(
        &self,
        from: &NodeId,
        data: &[u8],
    ) -> Result<ForwardReply, Fault> {
        let now = self.now();
        let (reply_tx, outcome) = oneshot::channel();
        let steps = {
            let mut inner = self.inner.borrow_mut();
            let call_id = inner.call_id();
            inner.pending_commands.insert(call_id, reply_tx);
            inner.member.forwarded(now, from, call_id, data)
        };
        self.run(steps);
        let (index, result) = outcome.await.map_err(|_| stopping())?;
        Ok(ForwardReply { index, result })
    }

    /// Returns the index for a peer's consistent read.
    pub(crate) async fn handle_read_index(&self) -> Result<u64, Fault> {
        let (reply_tx, index) = oneshot::channel();
        self.read(true, reply_tx);
        index.await.map_err(|_| stopping())?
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

    /// Installs a snapshot from the leader. Returns true once it is durable and applied.
    pub(crate) fn install_snapshot(
        &self,
        message: Box<jaco_raft_core::eraftpb::Message>,
    ) -> oneshot::Receiver<bool> {
        let (installed, outcome) = oneshot::channel();
        let index = message.get_snapshot().get_metadata().index;
        let is_intact = jaco_wire::verify_snapshot(&message.get_snapshot().data).is_ok();
        let mut inner = self.inner.borrow_mut();
        if !is_intact {
            tracing::warn!(index, "snapshot of a peer is damaged");
            // The leader retries after a failed installation.
            let _ = installed.send(false);
            return outcome;
        }
        let is_known = inner.member.state().applied_index >= index;
        if is_known {
            let _ = installed.send(true);
        } else {
            inner.installing.push((index, installed));
        }
        inner.shells.raft.send(jaco_raft_core::Input::PeerMessage(message));
        outcome
    }

    /// Makes the main loop leave the cluster, if the notice is credible.
    pub(crate) fn handle_removal_notice(&self, from: &NodeId) -> Result<Empty, Fault> {
        if !self.inner.borrow().member.view().accepts_removal_notice(from) {
            tracing::warn!(by = %from, "ignoring a removal notice from a non-leader");
            let message = "this node is not leaving, and the notice is not from its leader";
            return Err(Fault::new(ErrorCode::Forbidden, message));
        }
        tracing::info!(by = %from, "this node was removed from the cluster");
        self.inner.borrow().channels.exit.send_replace(Some(Exit::Removed));
        Ok(Empty)
    }

    pub(crate) fn rpc(&self) -> Rpc {
        self.inner.borrow().channels.rpc.clone()
    }

    /// Calls a node, and runs the steps that `then` derives from the result.
    fn call_then<C: Call>(
        &self,
        node: &NodeId,
        request: C,
        then: impl FnOnce(&Hub, Result<C::Reply, Fault>) -> Vec<Step> + 'static,
    ) {
        let hub = self.clone();
        let reply = self.rpc().call(node, request);
        task::spawn_local(task::operation(async move { hub.run(then(&hub, reply.await)) }));
    }

    /// Forwards a command to the leader.
    pub(super) fn forward(&self, op: OpId, to: NodeId, data: Vec<u8>) {
        self.call_then(&to, Forward(data), move |hub, reply| {
            let outcome = reply.map(|reply| (reply.index, reply.result));
            hub.inner.borrow_mut().member.forward_completed(op, outcome)
        });
    }

    pub(super) fn request_read_index(&self, op: OpId, to: NodeId) {
        self.call_then(&to, ReadIndex, move |hub, index| {
            let now = hub.now();
            hub.inner.borrow_mut().member.read_index_received(now, op, index)
        });
    }

    pub(super) fn probe(&self, op: OpId, to: NodeId, heartbeat: Heartbeat) {
        self.inner.borrow_mut().last_heartbeat = heartbeat.clone();
        let stopwatch = Stopwatch::start();
        self.call_then(&to.clone(), Ping(heartbeat), move |hub, reply| {
            let took = reply.is_ok().then(|| stopwatch.elapsed());
            hub.inner
                .borrow()
                .channels
                .readings
                .send_modify(|readings| readings.note_probe(&to, took));
            let input = match reply {
                Ok(Ping(heartbeat)) => {
                    hub.observe_heartbeat(&to, &heartbeat);
                    jaco_liveness_core::Input::ProbeSucceeded { op, from: to, heartbeat }
                }
                Err(_) => jaco_liveness_core::Input::ProbeFailed { op },
            };
            hub.inner.borrow().shells.liveness.send(input);
            Vec::new()
        });
    }

    pub(super) fn notify_removed(&self, node: NodeId) {
        self.call_then(&node.clone(), Removed, move |hub, reply| {
            if let Err(fault) = reply {
                tracing::info!(%node, %fault, "cannot notify the removed node");
            }
            let now = hub.now();
            hub.inner.borrow_mut().member.removal_notified(now, node)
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
