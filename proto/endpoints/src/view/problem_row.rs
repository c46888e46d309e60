//! A problem in the response of `status`, which a client must decode even if the kind is new to it.

use jaco_model::open_enum;
use jaco_model::view::{Problem, ProblemKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Something that is wrong now, as the dashboard and the alerts name it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProblemRow {
    pub kind: ProblemCode,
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

impl ProblemRow {
    /// Returns the hint, or else the command.
    pub fn remedy(&self) -> &str {
        self.hint.as_deref().unwrap_or(&self.command)
    }
}

impl From<&Problem> for ProblemRow {
    fn from(problem: &Problem) -> ProblemRow {
        let Problem { kind, subject, deployment, summary, hint, command } = problem.clone();
        ProblemRow { kind: kind.into(), subject, deployment, summary, hint, command }
    }
}

open_enum! {
    /// The kind of a problem.
    pub enum ProblemCode {
        NoLeader = "no_leader",
        EntryDown = "entry_down",
        NodeLost = "node_lost",
        RecoveryLate = "recovery_late",
        NodeUnfit = "node_unfit",
        PathBroken = "path_broken",
        EngineDown = "engine_down",
        ServiceDown = "service_down",
        RouteFailing = "route_failing",
        RestoreFailed = "restore_failed",
        RolloutFailed = "rollout_failed",
        DiskFull = "disk_full",
        OomKilled = "oom_killed",
        ClockSkew = "clock_skew",
        EntryDegraded = "entry_degraded",
        HeartbeatFailing = "heartbeat_failing",
        CertificateMissing = "certificate_missing",
        CertificateExpiring = "certificate_expiring",
        JobFailed = "job_failed",
        JobOverdue = "job_overdue",
        FollowStuck = "follow_stuck",
        StandbyStale = "standby_stale",
        StandbyNotInSync = "standby_not_in_sync",
        ProtectionLost = "protection_lost",
        DataUnprotected = "data_unprotected",
        DataDiverged = "data_diverged",
        BackupFailed = "backup_failed",
        BackupOverdue = "backup_overdue",
        BackupShrank = "backup_shrank",
        BackupMaintenanceFailed = "backup_maintenance_failed",
        ImageOutdated = "image_outdated",
        ServiceDegraded = "service_degraded",
    }
}

impl From<ProblemKind> for ProblemCode {
    fn from(kind: ProblemKind) -> ProblemCode {
        match kind {
            ProblemKind::NoLeader => ProblemCode::NoLeader,
            ProblemKind::EntryDown => ProblemCode::EntryDown,
            ProblemKind::NodeLost => ProblemCode::NodeLost,
            ProblemKind::RecoveryLate => ProblemCode::RecoveryLate,
            ProblemKind::NodeUnfit => ProblemCode::NodeUnfit,
            ProblemKind::PathBroken => ProblemCode::PathBroken,
            ProblemKind::EngineDown => ProblemCode::EngineDown,
            ProblemKind::ServiceDown => ProblemCode::ServiceDown,
            ProblemKind::RouteFailing => ProblemCode::RouteFailing,
            ProblemKind::RestoreFailed => ProblemCode::RestoreFailed,
            ProblemKind::RolloutFailed => ProblemCode::RolloutFailed,
            ProblemKind::DiskFull => ProblemCode::DiskFull,
            ProblemKind::OomKilled => ProblemCode::OomKilled,
            ProblemKind::ClockSkew => ProblemCode::ClockSkew,
            ProblemKind::EntryDegraded => ProblemCode::EntryDegraded,
            ProblemKind::HeartbeatFailing => ProblemCode::HeartbeatFailing,
            ProblemKind::CertificateMissing => ProblemCode::CertificateMissing,
            ProblemKind::CertificateExpiring => ProblemCode::CertificateExpiring,
            ProblemKind::JobFailed => ProblemCode::JobFailed,
            ProblemKind::JobOverdue => ProblemCode::JobOverdue,
            ProblemKind::FollowStuck => ProblemCode::FollowStuck,
            ProblemKind::StandbyStale => ProblemCode::StandbyStale,
            ProblemKind::StandbyNotInSync => ProblemCode::StandbyNotInSync,
            ProblemKind::ProtectionLost => ProblemCode::ProtectionLost,
            ProblemKind::DataUnprotected => ProblemCode::DataUnprotected,
            ProblemKind::DataDiverged => ProblemCode::DataDiverged,
            ProblemKind::BackupFailed => ProblemCode::BackupFailed,
            ProblemKind::BackupOverdue => ProblemCode::BackupOverdue,
            ProblemKind::BackupShrank => ProblemCode::BackupShrank,
            ProblemKind::BackupMaintenanceFailed => ProblemCode::BackupMaintenanceFailed,
            ProblemKind::ImageOutdated => ProblemCode::ImageOutdated,
            ProblemKind::ServiceDegraded => ProblemCode::ServiceDegraded,
        }
    }
}
