//! Watch channels through which the main thread publishes its status to other threads.

use crate::config::Channels;
use crate::metrics::Readings;
use crate::secret_settings::OpenedSettings;
use crate::usage::SharedUsage;
use jaco_api::{Membership, PeerReachability, Surveys};
use jaco_endpoints::view::MeshPath;
use jaco_images::Images;
use jaco_ingress_core::{ListenError, ListenKey};
use jaco_kit::{Clock, Supervisor};
use jaco_kit_core::Now;
use jaco_membership::Exit;
use jaco_model::{NodeId, WallMs};
use jaco_netmesh_core::{MeshView, PathCondition};
use jaco_peers::rpc::Rpc;
use jaco_peers::transport::Peers;
use jaco_proxy::ProxyHandle;
use jaco_sessions::Sessions;
use jaco_state::State;
use jaco_views::TagChecks;
use jaco_volumes::Volumes;
use jaco_wiring::HealthStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// The sending ends of all status channels.
#[derive(Clone)]
pub(crate) struct StatusChannels {
    /// The tree of supervisors, which has the status of its children.
    pub(crate) supervisor: Option<Supervisor>,
    /// The replicated state.
    pub(crate) state: watch::Sender<Arc<State>>,
    /// This daemon's membership, with the leader.
    pub(crate) membership: watch::Sender<Membership>,
    /// The latest reading of cluster time, with the monotonic time at which it was taken.
    pub(crate) time: watch::Sender<Option<Now>>,
    /// Peers that routing should avoid.
    pub(crate) suspects: watch::Sender<BTreeSet<NodeId>>,
    /// The defects that this node has found in itself.
    pub(crate) health: watch::Sender<HealthStatus>,
    /// The state of this node's mesh.
    pub(crate) mesh: watch::Sender<MeshView>,
    /// Ingress sockets that could not be opened.
    pub(crate) closed: watch::Sender<BTreeMap<ListenKey, ListenError>>,
    /// The control of the proxy process, once this node is a member.
    pub(crate) proxy: watch::Sender<Option<ProxyHandle>>,
    /// Measurements for the metrics and the dashboard.
    pub(crate) readings: watch::Sender<Readings>,
    /// This node's work on volumes, which has the ages of its standbys, once it has started.
    pub(crate) volumes: watch::Sender<Option<Volumes>>,
    pub(crate) follows: super::FollowDriver,
    /// This node's access to registries. It is set before any member starts.
    pub(crate) images: watch::Sender<Option<Arc<Images>>>,
    pub(crate) tag_checks: watch::Sender<TagChecks>,
    /// The samples of this node's use.
    pub(crate) usage: SharedUsage,
    pub(crate) surveys: Arc<Surveys>,
    /// The peer transport, once it has started.
    pub(crate) peers: watch::Sender<Option<Peers>>,
    /// The listen address of this node, while its host lacks it.
    pub(crate) missing_address: watch::Sender<Option<IpAddr>>,
    /// The interface with that address, while it has no carrier.
    pub(crate) unplugged: watch::Sender<Option<String>>,
    /// The alert channels of the last configuration that was loaded.
    pub(crate) notify: watch::Sender<Channels>,
    /// The values of the cluster's secret settings.
    pub(crate) secret_settings: watch::Sender<OpenedSettings>,
    /// Calls other nodes and this one.
    pub(crate) rpc: Rpc,
    /// The sessions with the containers of this node.
    pub(crate) sessions: Sessions,
    /// Set when this member must end.
    pub(crate) exit: watch::Sender<Option<Exit>>,
}

impl StatusChannels {
    pub(crate) fn below(data_dir: &Path) -> StatusChannels {
        StatusChannels { usage: SharedUsage::below(data_dir), ..StatusChannels::default() }
    }

    /// Returns this node's id if it is a member.
    pub(crate) fn me(&self) -> Option<NodeId> {
        match &*self.membership.borrow() {
            Membership::Member { node, .. } => Some(node.clone()),
            _ => None,
        }
    }

    /// Returns the main thread's latest reading of cluster time, advanced to now.
    pub(crate) fn cluster_time(&self, clock: Clock) -> Option<WallMs> {
        let last = (*self.time.borrow())?;
        let elapsed = clock.mono().since(last.mono).as_millis();
        Some(WallMs(last.wall.0.saturating_add(elapsed.try_into().unwrap_or(u64::MAX))))
    }

    pub(crate) fn peer_reachability(&self) -> PeerReachability {
        let suspects = self.suspects.borrow().clone();
        let peers = self.peers.borrow().clone();
        let nodes: Vec<NodeId> = self.state.borrow().nodes.keys().cloned().collect();
        let last_contact =
            |node: NodeId| Some((node.clone(), peers.as_ref()?.since_last_contact(&node)?));
        let mesh = self.mesh.borrow();
        let paths = mesh.paths.iter().map(|path| (path.node.clone(), mesh_path(path.condition)));
        let paths = paths.collect();
        let ages = nodes.into_iter().filter_map(last_contact).collect();
        let HealthStatus { defects: own_defects, stall, is_stale, floor_wait, .. } =
            self.health.borrow().clone();
        let missing_address = *self.missing_address.borrow();
        let unplugged = self.unplugged.borrow().clone();
        PeerReachability {
            suspects,
            ages,
            paths,
            own_defects,
            stall,
            is_stale,
            floor_wait,
            missing_address,
            unplugged,
        }
        .with_silent_leader(&self.membership.borrow())
    }
}

fn mesh_path(condition: PathCondition) -> MeshPath {
    match condition {
        PathCondition::Ok => MeshPath::Ok,
        PathCondition::OneWay => MeshPath::OneWay,
        PathCondition::Dead => MeshPath::Dead,
        PathCondition::SmallOnly => MeshPath::SmallOnly,
    }
}

impl Default for StatusChannels {
    fn default() -> StatusChannels {
        let (state, states) = watch::channel(Arc::new(State::default()));
        StatusChannels {
            supervisor: Supervisor::current(),
            state,
            rpc: Rpc::new(move |node| jaco_state::host_of(&states.borrow(), node)),
            membership: watch::Sender::new(Membership::Uninitialized),
            time: watch::Sender::new(None),
            suspects: watch::Sender::new(BTreeSet::new()),
            health: watch::Sender::default(),
            mesh: watch::Sender::new(MeshView::default()),
            closed: watch::Sender::new(BTreeMap::new()),
            proxy: watch::Sender::new(None),
            readings: watch::Sender::default(),
            volumes: watch::Sender::new(None),
            follows: super::FollowDriver::default(),
            images: watch::Sender::new(None),
            tag_checks: watch::Sender::default(),
            usage: SharedUsage::default(),
            surveys: Arc::default(),
            peers: watch::Sender::new(None),
            missing_address: watch::Sender::new(None),
            unplugged: watch::Sender::new(None),
            notify: watch::Sender::default(),
            secret_settings: watch::Sender::default(),
            sessions: Sessions::default(),
            exit: watch::Sender::new(None),
        }
    }
}
