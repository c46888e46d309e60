//! The progress and result of a backup, restore, promotion or move.

use super::{ForgottenView, MoveProgressView, MoveView, VolumeBackupView, Warning};
use jaco_model::entity::{DataPhase, DataWork};
use jaco_model::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A backup, restore or move of a data group that is in progress, or has recently ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperationView {
    pub id: u64,
    /// The data group, such as `shop/db`, or `shop/db@1` for a further replica.
    pub group: String,
    pub kind: OperationKind,
    /// The node that performs it.
    pub node: String,
    /// Empty for a promotion or a move.
    pub target: String,
    pub phase: OperationPhase,
    /// True if the phase never changes again.
    pub ended: bool,
    /// The backup that is restored, or that was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<VolumeBackupView>,
    /// The older backups that were forgotten after the group's last backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<ForgottenView>,
    /// The failure of a request to the target, while the node waits and repeats it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_wait: Option<Fault>,
    /// The details of a move.
    #[serde(default, rename = "move", skip_serializing_if = "Option::is_none")]
    pub moving: Option<MoveView>,
    /// The details of an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<DataUpgradeView>,
    /// The revision that its switch makes current.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The reason why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Fault>,
    /// The command that returns to the data which it has replaced, while that is a retired copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    pub warnings: Vec<Warning>,
    /// In the response that starts a move or a backup, its effect on visitors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// The upgrade of a service's data to a later major version of PostgreSQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataUpgradeView {
    pub from: String,
    pub to: String,
    /// The size of the new databases beside that of the old ones, while they are loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<MoveProgressView>,
}

impl OperationView {
    /// The `id` in the response to a move to the node that has the data, which starts nothing.
    pub const NO_ID: u64 = 0;
}

open_enum! {
    /// The kind of an operation on a data group.
    pub enum OperationKind {
        Backup = "backup",
        Restore = "restore",
        /// A switch to a standby, or to a retired or diverged copy.
        Promotion = "promotion",
        Move = "move",
        /// To a later major version of PostgreSQL.
        Upgrade = "upgrade",
    }
}

impl From<&DataWork> for OperationKind {
    fn from(work: &DataWork) -> OperationKind {
        match work {
            DataWork::Backup(_) => OperationKind::Backup,
            DataWork::Restore(_) => OperationKind::Restore,
            DataWork::Promote(_) => OperationKind::Promotion,
            DataWork::Move(_) => OperationKind::Move,
            DataWork::Upgrade(_) => OperationKind::Upgrade,
        }
    }
}

open_enum! {
    /// The phase of an operation. Between `waiting` and its end, a backup is `capturing`,
    /// `uploading` and `verifying`, and a restore is `filling`, `stopping` and `switched`. A move
    /// and an upgrade have `finishing` before `switched`. An operation of a rollback is `filled` while
    /// it waits for the others.
    pub enum OperationPhase {
        Waiting = "waiting",
        Capturing = "capturing",
        Uploading = "uploading",
        Verifying = "verifying",
        Filling = "filling",
        Filled = "filled",
        Stopping = "stopping",
        Finishing = "finishing",
        Switched = "switched",
        Succeeded = "succeeded",
        Failed = "failed",
    }
}

impl From<DataPhase> for OperationPhase {
    fn from(phase: DataPhase) -> OperationPhase {
        match phase {
            DataPhase::Waiting => OperationPhase::Waiting,
            DataPhase::Capturing => OperationPhase::Capturing,
            DataPhase::Uploading => OperationPhase::Uploading,
            DataPhase::Verifying => OperationPhase::Verifying,
            DataPhase::Filling => OperationPhase::Filling,
            DataPhase::Filled => OperationPhase::Filled,
            DataPhase::Stopping => OperationPhase::Stopping,
            DataPhase::Finishing => OperationPhase::Finishing,
            DataPhase::Switched => OperationPhase::Switched,
            DataPhase::Succeeded => OperationPhase::Succeeded,
            DataPhase::Failed => OperationPhase::Failed,
        }
    }
}
