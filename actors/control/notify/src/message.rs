//! The wording of a message, which all kinds of channels share.

use jaco_model::view::ProblemKind;
use jaco_model::{Millis, WallMs};
use jaco_notify_core::Alert;

// Limits in bytes. Even with every character escaped, a message stays within the 4,096 characters
// of a Discord embed and the 4,096 bytes of ntfy.
const TITLE_MAX: usize = 200;
const SUMMARY_MAX: usize = 1_000;
/// A forecast takes its bytes from those of the summary.
const FORECAST_MAX: usize = 610;
const HINT_MAX: usize = 400;
const COMMAND_MAX: usize = 300;

/// The sender of a message.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The name of the cluster.
    pub cluster: String,
    pub cluster_id: String,
    /// The name of the sending node.
    pub node: String,
}

/// The beginning or the end of an incident, or a test.
#[derive(Clone, Debug)]
pub struct Message {
    pub(crate) origin: Origin,
    /// `None` for a test.
    pub(crate) alert: Option<Alert>,
    /// The time of the event that it reports.
    pub(crate) at: WallMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Firing,
    Resolved,
    Test,
}

impl Status {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Status::Firing => "firing",
            Status::Resolved => "resolved",
            Status::Test => "test",
        }
    }
}

impl Message {
    pub fn alert(origin: Origin, alert: Alert) -> Message {
        Message { origin, at: alert.ended.unwrap_or(alert.since), alert: Some(alert) }
    }

    /// Returns the message of `jaco notify test`.
    pub fn test(origin: Origin, now: WallMs) -> Message {
        Message { origin, alert: None, at: now }
    }

    pub(crate) fn status(&self) -> Status {
        match &self.alert {
            None => Status::Test,
            Some(alert) if alert.ended.is_some() => Status::Resolved,
            Some(_) => Status::Firing,
        }
    }

    /// Returns an id that is the same on all nodes for both messages of an incident, and unique
    /// across clusters.
    pub(crate) fn incident(&self) -> String {
        let Origin { cluster_id, node, .. } = &self.origin;
        let key = match &self.alert {
            Some(alert) => format!("{cluster_id} {}", alert.id),
            None => format!("{cluster_id} test {node} {}", self.at.0),
        };
        blake3::hash(key.as_bytes()).to_hex().chars().take(32).collect()
    }

    /// Returns one line with the cluster, the kind and the subject.
    pub(crate) fn title(&self) -> String {
        let Origin { cluster, node, .. } = &self.origin;
        let title = match &self.alert {
            None => format!("[{cluster}] Test from {node}"),
            Some(Alert { kind, subject, ended, .. }) => {
                let status = if ended.is_some() { "Resolved: " } else { "" };
                format!("[{cluster}] {status}{}: {subject}", label(*kind))
            }
        };
        line(&title, TITLE_MAX)
    }

    /// Returns the lines of plain text below the title.
    pub(crate) fn body(&self) -> String {
        let Some(alert) = &self.alert else {
            return "This channel works. `jaco notify test` sent this message.".to_owned();
        };
        let since = alert.since;
        let forecast = alert.forecast.as_ref().map(|text| line(text, FORECAST_MAX) + "\n");
        let forecast = forecast.unwrap_or_default();
        let summary = line(&alert.summary, SUMMARY_MAX - forecast.len());
        if let Some(ended) = alert.ended {
            let lasted = Millis::secs(ended.0.saturating_sub(since.0) / 1_000);
            return format!("{summary}\nLasted: {lasted}, from {since} to {ended}");
        }
        let hint = alert.hint.as_ref().map(|hint| format!("Hint: {}\n", line(hint, HINT_MAX)));
        let hint = hint.unwrap_or_default();
        let command = line(&alert.command, COMMAND_MAX);
        format!("{forecast}{summary}\n{hint}Since: {since}\nMore: {command}")
    }
}

const fn label(kind: ProblemKind) -> &'static str {
    match kind {
        ProblemKind::NoLeader => "No leader",
        ProblemKind::EntryDown => "Entry down",
        ProblemKind::NodeLost => "Node lost",
        ProblemKind::RecoveryLate => "Recovery late",
        ProblemKind::NodeUnfit => "Node unfit",
        ProblemKind::PathBroken => "Path broken",
        ProblemKind::EngineDown => "Docker down",
        ProblemKind::ServiceDown => "Service down",
        ProblemKind::RouteFailing => "Route failing",
        ProblemKind::RestoreFailed => "Restore failed",
        ProblemKind::RolloutFailed => "Rollout failed",
        ProblemKind::DiskFull => "Disk nearly full",
        ProblemKind::OomKilled => "Out of memory",
        ProblemKind::ClockSkew => "Clock skew",
        ProblemKind::EntryDegraded => "Entry degraded",
        ProblemKind::HeartbeatFailing => "Heartbeat failing",
        ProblemKind::CertificateMissing => "Certificate missing",
        ProblemKind::CertificateExpiring => "Certificate expiring",
        ProblemKind::JobFailed => "Job failed",
        ProblemKind::JobOverdue => "Job overdue",
        ProblemKind::FollowStuck => "Follow stuck",
        ProblemKind::StandbyStale => "Standby stale",
        ProblemKind::StandbyNotInSync => "Standby not in sync",
        ProblemKind::ProtectionLost => "Protection lost",
        ProblemKind::DataUnprotected => "Data unprotected",
        ProblemKind::DataDiverged => "Data diverged",
        ProblemKind::BackupFailed => "Backup failed",
        ProblemKind::BackupOverdue => "Backup overdue",
        ProblemKind::BackupShrank => "Backup shrank",
        ProblemKind::BackupMaintenanceFailed => "Backup maintenance failed",
        ProblemKind::ImageOutdated => "Image outdated",
        ProblemKind::ServiceDegraded => "Service degraded",
    }
}

/// Returns `text` as one line of at most `limit` bytes, so that it can neither end a header nor
/// imitate another line of the message.
pub(crate) fn line(text: &str, limit: usize) -> String {
    // Besides control characters: the separators of lines and the overrides of direction.
    let is_control =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let mut line = text.replace(is_control, " ");
    if line.len() > limit {
        line.truncate(line.floor_char_boundary(limit - '…'.len_utf8()));
        line.push('…');
    }
    line
}
