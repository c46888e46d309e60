//! The hold times and limits of alerts.

use jaco_model::view::ProblemKind;
use std::time::Duration;

/// After its start a daemon opens and ends no incident for this long. If the whole cluster has
/// restarted, the state describes the time before until the nodes have reported.
pub(crate) const STARTUP: Duration = Duration::from_secs(30);

/// The shortest time between two searches for problems.
pub(crate) const CHECK_GAP: Duration = Duration::from_secs(1);
/// The longest such time. Some problems come with time alone.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(15);

/// The time between two requests for a survey. The driver answers for an unchanged state from memory.
pub(crate) const SURVEY_GAP: Duration = Duration::from_secs(5);
/// The time in which a consequence of a lost host may end after its cause, without a message.
pub(crate) const CONSEQUENCE_GRACE: Duration = Duration::from_mins(5);

/// A problem that returns within this time after it went is flapping.
pub(crate) const FLAP_WINDOW: Duration = Duration::from_mins(30);
/// Each return doubles the hold time of the end, this many times at most.
pub(crate) const FLAPS_MAX: u32 = 5;

/// Alerts that a channel gets without a pause.
pub(crate) const BURST: u32 = 10;
/// The time between further alerts.
pub(crate) const PACE: Duration = Duration::from_secs(5);
/// The first and the longest delay after a failed attempt.
pub(crate) const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_mins(1));
/// After this many failed attempts an alert lets the others go first.
pub(crate) const ATTEMPTS_IN_TURN: u32 = 3;
/// Undelivered alerts are given up this long after the end of their incident.
pub(crate) const GIVE_UP: Duration = Duration::from_hours(24);

/// The time between the beginnings of two calls of the heartbeat's URL.
pub(crate) const HEARTBEAT_EVERY: Duration = Duration::from_mins(1);

/// The delay after a failed proposal.
pub(crate) const PROPOSAL_RETRY: Duration = Duration::from_secs(1);
/// The most incidents that one command opens or ends.
pub(crate) const BATCH: usize = 100;

/// The times for which a problem must be present to begin an incident, and absent to end it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delays {
    pub(crate) begin: Duration,
    pub(crate) end: Duration,
}

impl Delays {
    pub(crate) const fn of(kind: ProblemKind) -> Delays {
        let (begin, end) = match kind {
            ProblemKind::NodeLost | ProblemKind::RolloutFailed | ProblemKind::FollowStuck => {
                (5, 10)
            }
            // A kill does not pass by itself, and its container may soon be replaced.
            ProblemKind::OomKilled => (0, 10),
            // The defect itself has lasted before the state lists it.
            ProblemKind::NodeUnfit | ProblemKind::ClockSkew => (10, 10),
            // These are listed only after a wait of their own.
            ProblemKind::RecoveryLate
            | ProblemKind::CertificateMissing
            | ProblemKind::ProtectionLost
            | ProblemKind::StandbyNotInSync => (10, 10),
            ProblemKind::ServiceDown | ProblemKind::RouteFailing | ProblemKind::ServiceDegraded => {
                (20, 30)
            }
            ProblemKind::EntryDown
            | ProblemKind::EngineDown
            | ProblemKind::EntryDegraded
            | ProblemKind::RestoreFailed
            | ProblemKind::JobFailed
            | ProblemKind::PathBroken
            | ProblemKind::StandbyStale
            | ProblemKind::DataUnprotected
            | ProblemKind::DataDiverged
            | ProblemKind::BackupFailed
            | ProblemKind::ImageOutdated
            | ProblemKind::BackupShrank
            | ProblemKind::BackupMaintenanceFailed => (20, 10),
            // Three calls in a row have failed.
            ProblemKind::HeartbeatFailing => (150, 10),
            ProblemKind::NoLeader
            | ProblemKind::DiskFull
            | ProblemKind::CertificateExpiring
            | ProblemKind::JobOverdue
            | ProblemKind::BackupOverdue => (60, 10),
        };
        Delays { begin: Duration::from_secs(begin), end: Duration::from_secs(end) }
    }
}
