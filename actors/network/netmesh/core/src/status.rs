//! The mesh status that the core publishes.

use crate::InUse;
use jaco_model::NodeId;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// Status of this node's mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshView {
    /// Tunnel MTU; `None` while there is no tunnel.
    pub mtu: Option<u16>,
    /// The configured MTU, or else the one that the underlay allows. Reported in the node's facts.
    pub path_mtu: Option<u16>,
    /// Sorted by node.
    pub paths: Vec<PathView>,
    /// A prefix of the host that conflicts with the pool (`pool_conflict`).
    pub conflict: Option<InUse>,
    /// Most paths are down although their control paths work (`dataplane_impaired`).
    pub is_impaired: bool,
    /// The error that prevents the tunnel from being configured. It causes `isolation_unavailable`
    /// with reason `mesh`, except in a single-node cluster.
    pub fault: Option<String>,
}

/// Status of the path to one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathView {
    pub node: NodeId,
    /// The peer's mesh address.
    pub address: Ipv4Addr,
    pub condition: PathCondition,
    /// The peer's current WireGuard endpoint.
    pub endpoint: Option<SocketAddr>,
    /// Age of the last handshake at the last observation.
    pub handshake_age: Option<Duration>,
}

/// Health of a path according to the probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathCondition {
    /// Both directions carry packets.
    Ok,
    /// The peer's probes arrive, but the peer does not receive ours.
    OneWay,
    /// The peer's probes do not arrive. The state of the other direction is unknown.
    Dead,
    /// Small probes pass both ways, but ours are lost even at the minimum MTU.
    SmallOnly,
}

impl PathCondition {
    /// The condition as it is written in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            PathCondition::Ok => "ok",
            PathCondition::OneWay => "one_way",
            PathCondition::Dead => "dead",
            PathCondition::SmallOnly => "small_only",
        }
    }
}
