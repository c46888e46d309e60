//! The cluster at a glance, as the dashboard shows it.

use super::{
    BackupRow, CrashesView, DeploymentRow, EntryView, FrequentBackupsView, NodeCondition,
    NodeState, OperationKind, OperationPhase, Problem, ReplicaState, ServiceMode, Warning,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Everything on the first screen of the dashboard that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewView {
    /// The name of the cluster.
    pub cluster: String,
    /// The responding node.
    pub node: String,
    /// `quorum_lost` or `no_leader` if this node's state may be out of date.
    pub warnings: Vec<Warning>,
    /// The most severe first.
    pub problems: Vec<Problem>,
    /// By name.
    pub deployments: Vec<OverviewDeployment>,
    /// By name.
    pub nodes: Vec<OverviewNode>,
    /// Omitted unless the entry has an address or a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<EntryView>,
    /// Omitted for a caller who may not read all deployments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<OverviewBackup>,
}

/// The backups of the cluster's own state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewBackup {
    /// The time of the last complete backup. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    pub schedules: Vec<BackupRow>,
}

/// A deployment with its services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewDeployment {
    pub status: DeploymentRow,
    /// By name.
    pub services: Vec<OverviewService>,
    /// Its data groups, by name, except those that hold only the anonymous volumes of jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<OverviewGroup>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follows: Vec<super::FollowView>,
}

/// A data group with the state of its backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewGroup {
    /// Such as `shop/db`, or `shop/db@1` for a further replica.
    pub name: String,
    /// The compose keys of its named volumes, and the paths in the containers of its other data.
    pub parts: Vec<String>,
    /// The target of its backups; omitted if the manifest asks for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The node whose directory is that target, so that the backups may be lost with the hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_node: Option<String>,
    /// The time of the newest backup that this cluster has made. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// Bytes of all files of that backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_size: Option<u64>,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_backup: Option<String>,
    /// The time of its newest local backup, which is lost with its host. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_local_backup: Option<String>,
    /// Omitted without `backup.every`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frequent: Option<FrequentBackupsView>,
    /// The operation that is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationKind>,
    /// The phase of that operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<OperationPhase>,
}

/// A service with its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewService {
    pub name: String,
    pub image: String,
    pub mode: ServiceMode,
    /// The memory limit of each replica; omitted without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    /// In the order of their slots. During a rollout a slot can have two instances.
    pub replicas: Vec<OverviewReplica>,
}

/// One instance, or a waiting slot without an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewReplica {
    /// Replica id.
    pub id: String,
    /// 0 for a waiting slot.
    pub generation: u64,
    /// As in `ps`.
    pub state: ReplicaState,
    /// True if the instance receives traffic.
    pub ready: bool,
    /// The node's hostname; empty for a waiting slot.
    pub host: String,
    pub revision: u64,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// As in `ps`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crashes: Option<CrashesView>,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewNode {
    pub name: String,
    /// As in `node ls`.
    pub status: NodeState,
    pub is_leader: bool,
    /// As in `node ls`: the replicas that have not ended for good.
    #[serde(default)]
    pub replicas: u32,
    /// As in `node ls`, such as `drained` or `suspect`, and `cordoned`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<NodeCondition>,
}
