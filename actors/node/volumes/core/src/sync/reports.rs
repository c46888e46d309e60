//! [`Reports`]: the times at which a source reports, and the reasons that it gives users.

use super::SyncTerms;
use super::progress::Progress;
use super::server::Server;
use jaco_kit_core::Mono;
use jaco_model::command::SyncReport;
use jaco_model::entity::OutOfSync;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::version::SUPPORTED;
use jaco_state::NoSync;
use jaco_wire::agent::WalReceiverObstacle;
use std::time::Duration;

/// A report may have gone to a leader that is lost, while commits wait for it.
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// A hindrance that passes sooner is not worth an entry.
const HINDRANCE_AFTER: Duration = Duration::from_secs(5);

/// The report that the state lacks, and the time at which it is sent next.
#[derive(Debug, Default)]
pub(super) struct Reports(Option<(SyncReport, Mono)>);

impl Reports {
    pub(super) fn due(&mut self, now: Mono, lacking: Option<SyncReport>) -> Option<SyncReport> {
        let earlier = self.0.take();
        let report = lacking?;
        let is_hindrance = matches!(report, SyncReport::Hindered { .. });
        let next = now.plus(if is_hindrance { HINDRANCE_AFTER } else { REPEAT_AFTER });
        let due_at = match earlier {
            Some((earlier, due_at)) if earlier == report => due_at,
            _ if is_hindrance => next,
            _ => now,
        };
        if now < due_at {
            self.0 = Some((report, due_at));
            return None;
        }
        self.0 = Some((report.clone(), next));
        Some(report)
    }
}

/// Returns the reason that the state should have instead of its own. That of a departure stays.
pub(super) fn hindrance(
    terms: &SyncTerms,
    server: &Server,
    progress: &Progress,
    failed_entry: Option<&OutOfSync>,
) -> Option<OutOfSync> {
    let was_unfit = matches!(terms.reason, Some(OutOfSync::Unfit(_)));
    let reason = match server.obstacle() {
        Some(WalReceiverObstacle::NoServer) if !terms.is_serving => return None,
        Some(obstacle) => unfit(obstacle),
        None if progress.is_point_overdue() => overdue_point(),
        None if was_unfit && server.sound_check().is_some() => {
            failed_entry.cloned().unwrap_or(OutOfSync::CatchingUp)
        }
        None => return None,
    };
    (terms.reason.as_ref() != Some(&reason)).then_some(reason)
}

pub(super) fn unfit(obstacle: &WalReceiverObstacle) -> OutOfSync {
    let hint = match obstacle {
        WalReceiverObstacle::NoServer | WalReceiverObstacle::UnknownVersion => {
            &format!("`sync` is for PostgreSQL {SUPPORTED}; use `standby: auto` for other data")
        }
        WalReceiverObstacle::SeveralServers => "give each server `data: separate`",
        WalReceiverObstacle::Refused { message, remedy } => {
            return with_hint(&format!("PostgreSQL refuses JACO: {message}"), remedy);
        }
        WalReceiverObstacle::OwnSetting { .. } => "remove that setting, or use `standby: auto`",
        WalReceiverObstacle::NoWalReceiver(_) | WalReceiverObstacle::Failed(_) => {
            "JACO tries again; `journalctl -u jaco` on the service's node has the details"
        }
        WalReceiverObstacle::NotReady | WalReceiverObstacle::NewRun => {
            return OutOfSync::ServerStart;
        }
        WalReceiverObstacle::Gap => return OutOfSync::WalGap,
    };
    with_hint(&obstacle.to_string(), hint)
}

pub(super) fn ruled_out(obstacle: NoSync) -> OutOfSync {
    OutOfSync::in_cluster(obstacle.describe())
}

pub(super) fn lifted_setting() -> OutOfSync {
    let message = "PostgreSQL was restarted or reconfigured outside JACO, and no longer waits for its standby";
    with_hint(message, "it returns to sync by itself")
}

pub(super) fn late_proof() -> OutOfSync {
    with_hint("PostgreSQL did not begin to wait for its standby in time", "JACO tries again")
}

pub(super) fn overdue_point() -> OutOfSync {
    with_hint(
        "the WAL since the last copy of its files has taken a third of the standby's free space",
        "it returns to sync with the next copy; remove the cause if `jaco status` shows that copies \
         fail, or make room on the standby's node",
    )
}

fn with_hint(message: &str, hint: &str) -> OutOfSync {
    OutOfSync::Unfit(Fault::new(ErrorCode::Conflict, message).with("hint", hint))
}
