//! Sends the runtime's call before a planned stop to the proxies of all nodes (ADR 0137).

use super::Hub;
use futures_util::future::join_all;
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_peers::rpc::{Call, Rpc};
use jaco_runtime_core::{Input, QuiesceAnswers};

impl Hub {
    /// Calls all nodes at once, and passes the sum of their replies to the runtime.
    pub(super) fn quiesce(&self, op: OpId, nodes: Vec<NodeId>, call: Quiesce) {
        let hub = self.clone();
        let rpc = self.rpc();
        task::spawn_local(task::operation(async move {
            let replies = join_all(nodes.iter().map(|node| ask_proxy(&rpc, node, &call))).await;
            let answers = QuiesceAnswers::sum(&replies);
            hub.inner.borrow().shells.runtime.send(Input::Quiesced { op, answers });
        }));
    }
}

/// Returns `None` for a node that fails or is silent.
async fn ask_proxy(rpc: &Rpc, node: &NodeId, call: &Quiesce) -> Option<RunningRequests> {
    // A call to this node has no timeout of its own.
    let reply = tokio::time::timeout(Quiesce::TIMEOUT, rpc.call(node, call.clone())).await.ok()?;
    reply.inspect_err(|fault| tracing::debug!(%node, %fault, "cannot quiesce a proxy")).ok()
}
