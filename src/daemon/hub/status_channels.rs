//! Watch channels through which the main thread publishes its status to other threads.

use jaco_api::Membership;
use jaco_ingress::{PortStatsReader, StatsReader};
use jaco_ingress_core::{ListenError, ListenKey};
use jaco_model::NodeId;
use jaco_netmesh_core::MeshView;
use jaco_peers::transport::Peers;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

use crate::daemon::peer_server::decode_fault;
use jaco_model::{ErrorCode, Fault};
use jaco_peers::transport::CallError;
use jaco_wire::peer::Method;
use std::time::Duration;

/// The sending ends of all status channels.
#[derive(Clone)]
pub(crate) struct StatusChannels {
    /// The replicated state.
    pub(crate) state: watch::Sender<Arc<State>>,
    /// This daemon's membership, with the leader.
    pub(crate) membership: watch::Sender<Membership>,
    /// Peers that routing should avoid.
    pub(crate) suspects: watch::Sender<BTreeSet<NodeId>>,
    /// The state of this node's mesh.
    pub(crate) mesh: watch::Sender<MeshView>,
    /// Ingress sockets that could not be opened.
    pub(crate) closed: watch::Sender<BTreeMap<ListenKey, ListenError>>,
    /// Metrics handles of the HTTP proxy and the port balancer, once they have started.
    pub(crate) meters: watch::Sender<Option<(Option<StatsReader>, Option<PortStatsReader>)>>,
    /// The peer transport, once it has started.
    pub(crate) peers: watch::Sender<Option<Peers>>,
    /// Set when this node learns that it was removed from the cluster.
    pub(crate) removed: watch::Sender<bool>,
}

impl StatusChannels {
    /// Returns this node's id if it is a member.
    pub(crate) fn me(&self) -> Option<NodeId> {
        match &*self.membership.borrow() {
            Membership::Member { node, .. } => Some(node.clone()),
            _ => None,
        }
    }

    /// Sends an RPC to a peer from any thread.
    pub(crate) fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        limit: Duration,
    ) -> impl Future<Output = Result<Vec<u8>, Fault>> + use<> {
        let host = jaco_state::host_of(&self.state.borrow(), node);
        let call =
            self.peers.borrow().as_ref().map(|peers| peers.call(node, method, payload, limit));
        async move {
            let unreachable = |reason: &str| {
                Fault::new(ErrorCode::NodeUnreachable, format!("{host}: {reason}"))
                    .with("host", &host)
            };
            call.ok_or_else(|| unreachable("no network"))?.await.map_err(|error| match error {
                CallError::Refused(text) => decode_fault(&text),
                CallError::Unreachable | CallError::TooMany => unreachable(&error.to_string()),
                // The request may have taken effect.
                CallError::Timeout | CallError::Closed => {
                    unreachable(&error.to_string()).with("outcome", "unknown")
                }
            })
        }
    }
}

impl Default for StatusChannels {
    fn default() -> StatusChannels {
        StatusChannels {
            state: watch::Sender::new(Arc::new(State::default())),
            membership: watch::Sender::new(Membership::Uninitialized),
            suspects: watch::Sender::new(BTreeSet::new()),
            mesh: watch::Sender::new(MeshView::default()),
            closed: watch::Sender::new(BTreeMap::new()),
            meters: watch::Sender::new(None),
            peers: watch::Sender::new(None),
            removed: watch::Sender::new(false),
        }
    }
}
