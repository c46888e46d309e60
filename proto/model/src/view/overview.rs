//! The cluster at a glance, as the dashboard shows it, and the problems that raise alerts.

use super::{DeploymentRow, Warning};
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
}

/// A deployment with its services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewDeployment {
    pub status: DeploymentRow,
    /// By name.
    pub services: Vec<OverviewService>,
    /// Its data groups, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<OverviewGroup>,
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
    /// The time of the newest backup that this cluster has made. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// Bytes of all files of that backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_size: Option<u64>,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_backup: Option<String>,
    /// `backup` or `restore`, while one is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The phase of that operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
}

/// A service with its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewService {
    pub name: String,
    pub image: String,
    /// `replicated`, `global`, `replicated-job`, `global-job` or `scheduled`.
    pub mode: String,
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
    pub state: String,
    /// True if the instance receives traffic.
    pub ready: bool,
    /// The node's hostname; empty for a waiting slot.
    pub host: String,
    pub revision: u64,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewNode {
    pub name: String,
    /// As in `node ls`.
    pub status: String,
    pub is_leader: bool,
    /// As in `node ls`, such as `drained` or `suspect`, and `cordoned`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<String>,
}

/// Something that is wrong now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub kind: ProblemKind,
    /// A node, a domain, a deployment, `<deployment>/<service>` or a data group.
    pub subject: String,
    /// The deployment that it concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// The conclusion of `jaco why`, in one sentence.
    pub summary: String,
    /// Advice for fixing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The command that shows more.
    pub command: String,
}

/// The kinds of problems, the most severe first.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// The node that reports it has had no leader for a minute, or reaches no majority.
    NoLeader,
    NodeLost,
    /// A node responds, but cannot write its disk, apply the log, start containers or pass their
    /// packets.
    NodeUnfit,
    /// The Docker Engine of a node that is up does not respond.
    EngineDown,
    /// No replica of a service serves.
    ServiceDown,
    /// The first restore of a data group has failed, so its services do not start.
    RestoreFailed,
    RolloutFailed,
    DiskFull,
    /// The clock of a node is far from cluster time.
    ClockSkew,
    CertificateExpiring,
    JobFailed,
    JobOverdue,
    BackupFailed,
    BackupOverdue,
    /// A backup of a data group has less than half the size of the one before it.
    BackupShrank,
    /// The repository of a data group could not be pruned, or is damaged.
    BackupMaintenanceFailed,
    /// Some replicas of a service are stuck or failed while others serve. It raises no alert.
    ServiceDegraded,
}

impl ProblemKind {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            ProblemKind::NoLeader => "no_leader",
            ProblemKind::NodeLost => "node_lost",
            ProblemKind::NodeUnfit => "node_unfit",
            ProblemKind::EngineDown => "engine_down",
            ProblemKind::ServiceDown => "service_down",
            ProblemKind::RestoreFailed => "restore_failed",
            ProblemKind::RolloutFailed => "rollout_failed",
            ProblemKind::DiskFull => "disk_full",
            ProblemKind::ClockSkew => "clock_skew",
            ProblemKind::CertificateExpiring => "certificate_expiring",
            ProblemKind::JobFailed => "job_failed",
            ProblemKind::JobOverdue => "job_overdue",
            ProblemKind::BackupFailed => "backup_failed",
            ProblemKind::BackupOverdue => "backup_overdue",
            ProblemKind::BackupShrank => "backup_shrank",
            ProblemKind::BackupMaintenanceFailed => "backup_maintenance_failed",
            ProblemKind::ServiceDegraded => "service_degraded",
        }
    }
}
