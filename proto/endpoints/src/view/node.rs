//! Requests and responses for the nodes of the cluster.

use super::{MovePlanView, NodeCondition, OperationView, Warning, WorkView};
use jaco_model::entity::{self, Capacity, NodeStatus, Platform};
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Body of `POST /v1/nodes/{name}/remove`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveNodeRequest {
    /// Remove the node without moving its replicas first.
    #[serde(default)]
    pub force: bool,
}

/// Body of `POST /v1/nodes/{name}/drain`, and of its preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainNodeRequest {
    /// Stop replicas that fit on no other node.
    #[serde(default)]
    pub force: bool,
    /// Also move the services whose data is on the node, with that data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_data: bool,
    /// With `with_data`, the longest downtime of each move. Defaults to 60 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_downtime_ms: Option<u64>,
    /// With `with_data`, leave behind the changes that containers have made to uploaded files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
}

/// The effect that a drain would have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainPlanView {
    pub host: String,
    /// The moves of the node's data, in the order in which they take their turns.
    pub moves: Vec<MovePlanView>,
    /// The work other than replicas that the drain ends or waits for.
    pub work: Vec<WorkView>,
    /// With `force`, the data that cannot move.
    pub warnings: Vec<Warning>,
    /// The effect on visitors, also that of the moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// Body of `POST /v1/nodes/{name}/labels`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelNodeRequest {
    /// New values by key.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    /// Keys to remove.
    #[serde(default)]
    pub remove: BTreeSet<String>,
}

/// Response to `node remove`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedNodeView {
    #[serde(default)]
    pub host: String,
    /// Legacy alias of `host`.
    pub hostname: String,
    /// False while the removal is in progress.
    pub removed: bool,
    /// The standby, retired and diverged copies that stay on the host, by their names in its engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned_copies: Vec<String>,
    /// The work other than replicas that the removal ends or waits for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The standbys that the removal ends, and those that can take over from the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// Result of a TCP connection from the responding node to a port of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PortCheckView {
    /// The responding node.
    pub from: String,
    /// `host:port`, as the member advertises it.
    pub address: String,
    /// Omitted if the connection was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Response to `node list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodesView {
    /// Nodes by hostname.
    pub nodes: Vec<NodeView>,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    #[serde(default)]
    pub host: String,
    /// Legacy alias of `host`.
    pub hostname: String,
    /// `host:port` of the peer transport; empty if it is not listening.
    pub address: String,
    #[serde(default)]
    pub state: NodeState,
    /// Legacy alias of `state`.
    pub status: NodeState,
    /// Active conditions, such as `disk_pressure`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<NodeCondition>,
    /// The conditions that name something the host cannot do, with cause and remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defects: Vec<DefectView>,
    /// `false` while cordoned.
    pub schedulable: bool,
    pub suffrage: Suffrage,
    /// The daemon's version.
    pub version: String,
    /// Docker Engine's version; empty while the engine is unreachable.
    pub engine_version: String,
    pub labels: BTreeMap<String, String>,
    pub platform: Platform,
    /// Total resources of the host.
    pub capacity: CapacityView,
    /// Resources reserved by the replicas on the node.
    pub reserved: CapacityView,
    /// Instances on the node.
    pub replicas: u32,
    /// Seconds since the responding node last had contact with this node. Omitted for the
    /// responding node itself, and if there never was contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_contact_seconds: Option<u64>,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_since: Option<String>,
    /// End of flap damping, RFC 3339. Until then, the node receives new replicas only if no other
    /// node fits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flapping_until: Option<String>,
    /// Replicas on the node whose constraints it no longer satisfies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraint_violated: Vec<String>,
    /// Omitted until the node is part of the mesh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wireguard: Option<MeshNodeView>,
    /// During a drain or removal, all work that is left on the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remaining: Vec<WorkView>,
    /// In the response to a drain, the work other than replicas that it ends or waits for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// In the response to a drain with `with_data`, the moves from the node, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<OperationView>,
    /// In the response to a drain with `with_data`, the warnings about its moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// In the response to a drain, its effect on visitors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

open_enum! {
    /// The state of a node.
    pub enum NodeState {
        Joining = "joining",
        Ready = "ready",
        Down = "down",
    }
}

impl From<NodeStatus> for NodeState {
    fn from(status: NodeStatus) -> NodeState {
        match status {
            NodeStatus::Joining => NodeState::Joining,
            NodeStatus::Ready => NodeState::Ready,
            NodeStatus::Down => NodeState::Down,
        }
    }
}

open_enum! {
    /// The part that a node has in elections and commits.
    pub enum Suffrage {
        Voter = "voter",
        Nonvoter = "nonvoter",
        Unknown = "unknown",
    }
}

/// Something that a host cannot do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefectView {
    /// `disk_failing`, `log_stalled`, `starts_failing`, `packets_dropped` or `clock_skew`.
    pub condition: NodeCondition,
    /// One sentence that names the host and the cause.
    pub message: String,
    /// The remedy.
    pub hint: String,
    /// True if the node gets no new work and counts as no healthy voter.
    pub unfit: bool,
}

/// The mesh status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshNodeView {
    /// The mesh address; empty until one is allocated.
    #[serde(default)]
    pub ip: String,
    /// Legacy alias of `ip`.
    pub address: String,
    pub kind: MeshKind,
    /// MTU of the tunnel, in bytes.
    pub mtu: u16,
    /// UDP port of the tunnel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The path to and from the responding node. Omitted for that node itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<MeshPath>,
}

open_enum! {
    /// The implementation of WireGuard on a node.
    pub enum MeshKind {
        Kernel = "kernel",
        Userspace = "userspace",
    }
}

impl From<entity::MeshKind> for MeshKind {
    fn from(kind: entity::MeshKind) -> MeshKind {
        match kind {
            entity::MeshKind::Kernel => MeshKind::Kernel,
            entity::MeshKind::Userspace => MeshKind::Userspace,
        }
    }
}

open_enum! {
    /// The state of the path between two nodes through the mesh.
    pub enum MeshPath {
        Ok = "ok",
        /// The peer's probes arrive, but the peer receives none.
        OneWay = "one_way",
        /// The peer's probes do not arrive.
        Dead = "dead",
        /// Small packets pass, but large ones are lost even at the minimum MTU.
        SmallOnly = "small_only",
    }
}

/// Node resources in the units of the API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CapacityView {
    /// Cores.
    pub cpus: f64,
    pub memory_bytes: u64,
}

impl Eq for CapacityView {}

impl From<&Capacity> for CapacityView {
    fn from(capacity: &Capacity) -> CapacityView {
        // Thousandths of a core are far below 2^52, so the conversion is exact.
        let cpus = capacity.cpu_milli as f64 / 1_000.0;
        CapacityView { cpus, memory_bytes: capacity.memory }
    }
}
