//! The record that each commit of a group's PostgreSQL waits for its standby, and the reasons for
//! which a group lacks it (ADR 0102).

use crate::{ErrorCode, Fault, InstanceId, Millis, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The part of a [`super::Standby`] that only `sync` uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbySync {
    pub record: Option<SyncRecord>,
    /// The group no longer acts as `auto` while it is out of sync.
    pub has_been_in_sync: bool,
    /// The time at which the group got `sync`, or last entered or left sync.
    pub since: Option<WallMs>,
    /// The last reason that was reported. `None` in sync.
    pub reason: Option<OutOfSync>,
    /// The time of the last switch to the standby after a loss.
    pub promoted_at: Option<WallMs>,
}

impl StandbySync {
    pub const NONE: StandbySync = StandbySync {
        record: None,
        has_been_in_sync: false,
        since: None,
        reason: None,
        promoted_at: None,
    };

    /// The highest age of other services' files at a loss that does not lengthen `after`.
    pub const MAX_FILES_AGE: Millis = Millis::secs(10);

    pub fn is_none(&self) -> bool {
        *self == StandbySync::NONE
    }

    /// Returns the record if the group is in sync.
    pub fn held(&self) -> Option<&SyncRecord> {
        self.record.as_ref().filter(|record| record.is_held)
    }
}

/// The source's promise that a server acknowledges no commit which the standby has not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRecord {
    /// The index of the entry that made the record. Reports name it, so a late one cannot change a
    /// later record.
    pub number: u64,
    /// As in [`super::StandbyPlace::id`].
    pub standby: u64,
    /// The instance in which the server runs.
    pub server: InstanceId,
    pub service: ServiceName,
    /// Commits wait, and the standby has all earlier ones. Only then does the leader count on it.
    pub is_held: bool,
    /// The services have stopped for a shutdown, and the standby has a point of all their files.
    pub has_last_point: bool,
    /// At the present loss, the standby's files were no older than [`StandbySync::MAX_FILES_AGE`].
    pub has_fresh_files: bool,
    /// They were older. Without either flag, the standby's node has not reported on them yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_files: bool,
}

impl SyncRecord {
    /// Returns true if the standby's node has reported the age of its files at the present loss.
    pub fn has_report_on_files(&self) -> bool {
        self.has_fresh_files || self.has_old_files
    }
}

/// The reason why a group with `sync` has left sync, or does not enter it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutOfSync {
    /// The standby has yet to get a point of this run of the server, or to keep up for long enough.
    CatchingUp,
    /// Written WAL has waited too long for the standby.
    SlowStandby,
    #[serde(rename = "log_gap")]
    WalGap,
    #[serde(rename = "damaged_log")]
    DamagedWal,
    /// The state rules sync out, and has the reason.
    NoPromotion,
    ServerStart,
    Tablespaces,
    /// One of the two daemons restarts or stops as planned.
    DaemonRestart,
    NewStandby,
    Recovered,
    /// The server cannot have `sync`, or no WAL receiver reaches it. The fault's hint has the remedy.
    Unfit(Fault),
}

impl OutOfSync {
    /// The code of an `Unfit` whose cause is in the cluster, and not in the server.
    const IN_CLUSTER: ErrorCode = ErrorCode::Unschedulable;

    /// Returns the reason for a cause in the cluster. The state shows whether that lasts.
    pub fn in_cluster(cause: &str) -> OutOfSync {
        let fault = Fault::new(OutOfSync::IN_CLUSTER, cause);
        OutOfSync::Unfit(fault.with("hint", "it returns to sync by itself"))
    }

    /// Returns true for a cause in the server, which may last until a user removes it.
    pub fn is_in_server(&self) -> bool {
        matches!(self, OutOfSync::Unfit(fault) if fault.code != OutOfSync::IN_CLUSTER)
    }
}

/// Formats a clause for users.
impl fmt::Display for OutOfSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            OutOfSync::CatchingUp => "its standby is catching up",
            OutOfSync::SlowStandby => "its standby did not confirm commits in time",
            OutOfSync::WalGap => "its standby has missed a part of the WAL",
            OutOfSync::DamagedWal => "the WAL of its standby is damaged",
            OutOfSync::NoPromotion => "its standby could not have taken over",
            OutOfSync::ServerStart => "PostgreSQL was started again",
            OutOfSync::Tablespaces => "its tablespaces have changed",
            OutOfSync::DaemonRestart => "JACO was restarted or stopped on one of its two nodes",
            OutOfSync::NewStandby => "it has got a new primary or standby",
            OutOfSync::Recovered => "the cluster was rescued or restored",
            OutOfSync::Unfit(fault) => fault.message.as_str(),
        })
    }
}
