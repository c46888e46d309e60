//! The problems that raise alerts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
    /// Visitors may not reach the entry: no node can hold it, or its address or names are not in place.
    EntryDown,
    NodeLost,
    /// A deployment does not return as the alert about a lost node has forecast.
    RecoveryLate,
    /// A node responds, but cannot write its disk, apply the log, start containers or pass their
    /// packets.
    NodeUnfit,
    /// Traffic does not pass between two nodes that are both up.
    PathBroken,
    /// The Docker Engine of a node that is up does not respond.
    EngineDown,
    /// No replica of a service serves, except between the crashes of a crash loop.
    ServiceDown,
    /// A proxy mostly answers the routes of a service itself, with 502, 503 or 504.
    RouteFailing,
    /// The first restore or an overwrite of a data group has failed, so its services do not start.
    RestoreFailed,
    RolloutFailed,
    DiskFull,
    /// A process of a service was killed for lack of memory within the last hour.
    OomKilled,
    /// The clock of a node is far from cluster time.
    ClockSkew,
    /// Visitors cannot reach a node of the entry, or one of its addresses.
    EntryDegraded,
    /// The last call of the heartbeat's URL has failed.
    HeartbeatFailing,
    /// A domain with `tls: auto` has waited for its first certificate for 10 minutes.
    CertificateMissing,
    CertificateExpiring,
    JobFailed,
    JobOverdue,
    /// A follow applies nothing new until a person acts, or has been retrying for long.
    FollowStuck,
    /// The standby of a data group is older than its `max_age`, or has been absent for that long.
    StandbyStale,
    /// A data group with `standby: sync` has been out of sync for 5 minutes.
    StandbyNotInSync,
    /// A deployment with automatic failover has been unfit to survive the loss of a host for 15 minutes.
    ProtectionLost,
    /// A standby or the last backup lacks a mount that it has had, or should have.
    DataUnprotected,
    /// A copy of a data group may have writes that its primary lacks.
    DataDiverged,
    BackupFailed,
    BackupOverdue,
    /// A backup of a data group has less than half the size of the one before it.
    BackupShrank,
    /// The repository of a data group could not be pruned, or is damaged.
    BackupMaintenanceFailed,
    /// A tag with `follow_image: notify` has another image than the one that runs.
    ImageOutdated,
    /// Some replicas of a service are stuck, failed or in a crash loop while others serve. It raises no alert.
    ServiceDegraded,
}

impl ProblemKind {
    /// The kinds with which a service is not well. Jobs and backups have their own.
    pub const OF_SERVICES: [ProblemKind; 4] = [
        ProblemKind::ServiceDown,
        ProblemKind::RouteFailing,
        ProblemKind::OomKilled,
        ProblemKind::ServiceDegraded,
    ];

    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            ProblemKind::NoLeader => "no_leader",
            ProblemKind::EntryDown => "entry_down",
            ProblemKind::NodeLost => "node_lost",
            ProblemKind::RecoveryLate => "recovery_late",
            ProblemKind::NodeUnfit => "node_unfit",
            ProblemKind::PathBroken => "path_broken",
            ProblemKind::EngineDown => "engine_down",
            ProblemKind::ServiceDown => "service_down",
            ProblemKind::RouteFailing => "route_failing",
            ProblemKind::RestoreFailed => "restore_failed",
            ProblemKind::RolloutFailed => "rollout_failed",
            ProblemKind::DiskFull => "disk_full",
            ProblemKind::OomKilled => "oom_killed",
            ProblemKind::ClockSkew => "clock_skew",
            ProblemKind::EntryDegraded => "entry_degraded",
            ProblemKind::HeartbeatFailing => "heartbeat_failing",
            ProblemKind::CertificateMissing => "certificate_missing",
            ProblemKind::CertificateExpiring => "certificate_expiring",
            ProblemKind::JobFailed => "job_failed",
            ProblemKind::JobOverdue => "job_overdue",
            ProblemKind::FollowStuck => "follow_stuck",
            ProblemKind::StandbyStale => "standby_stale",
            ProblemKind::StandbyNotInSync => "standby_not_in_sync",
            ProblemKind::ProtectionLost => "protection_lost",
            ProblemKind::DataUnprotected => "data_unprotected",
            ProblemKind::DataDiverged => "data_diverged",
            ProblemKind::BackupFailed => "backup_failed",
            ProblemKind::BackupOverdue => "backup_overdue",
            ProblemKind::BackupShrank => "backup_shrank",
            ProblemKind::BackupMaintenanceFailed => "backup_maintenance_failed",
            ProblemKind::ImageOutdated => "image_outdated",
            ProblemKind::ServiceDegraded => "service_degraded",
        }
    }
}
