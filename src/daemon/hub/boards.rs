//! Values that the main thread publishes to the other threads.

use jaco_api::Membership;
use jaco_ingress::{Meters, PortMeters};
use jaco_ingress_core::{ListenKey, SocketFault};
use jaco_model::NodeId;
use jaco_netmesh_core::MeshView;
use jaco_peers::transport::Peers;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The values that other threads may watch.
#[derive(Clone)]
pub(crate) struct Boards {
    /// The replicated state.
    pub(crate) state: watch::Sender<Arc<State>>,
    /// This daemon's membership, with the leader.
    pub(crate) membership: watch::Sender<Membership>,
    /// Peers that routing should avoid.
    pub(crate) suspects: watch::Sender<BTreeSet<NodeId>>,
    /// The state of this node's mesh.
    pub(crate) mesh: watch::Sender<MeshView>,
    /// Sockets of the front door that could not be opened.
    pub(crate) closed: watch::Sender<BTreeMap<ListenKey, SocketFault>>,
    /// Readers for the counters of the front door and of published ports, once there are any.
    pub(crate) meters: watch::Sender<Option<(Option<Meters>, Option<PortMeters>)>>,
    pub(crate) renewals: watch::Sender<crate::daemon::metrics::Renewals>,
    /// The way to the other members, once there is one.
    pub(crate) peers: watch::Sender<Option<Peers>>,
    /// This node has learned that it is no member any more.
    pub(crate) removed: watch::Sender<bool>,
}

impl Default for Boards {
    fn default() -> Boards {
        Boards {
            state: watch::Sender::new(Arc::new(State::default())),
            membership: watch::Sender::new(Membership::Uninitialized),
            suspects: watch::Sender::new(BTreeSet::new()),
            mesh: watch::Sender::new(MeshView::default()),
            closed: watch::Sender::new(BTreeMap::new()),
            meters: watch::Sender::new(None),
            renewals: watch::Sender::default(),
            peers: watch::Sender::new(None),
            removed: watch::Sender::new(false),
        }
    }
}
