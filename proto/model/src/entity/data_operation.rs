//! Backups and restores of data groups that are in progress, or have just ended.

use super::{Backup, CopyKey, GroupKey, Part};
use crate::{Fault, NodeId, WallMs};
use serde::{Deserialize, Serialize};

/// One backup or restore. A group has at most one that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataOperation {
    /// Never used again in the cluster.
    pub id: u64,
    pub group: GroupKey,
    /// The name of the target.
    pub target: String,
    pub work: DataWork,
    /// The node that performs it.
    pub node: NodeId,
    pub phase: DataPhase,
    pub created_at: WallMs,
    /// The time of the last change of `phase`.
    pub changed_at: WallMs,
    /// The reason why it has failed.
    pub fault: Option<Fault>,
}

/// The purpose of a [`DataOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataWork {
    /// Has the result once it has succeeded.
    Backup(Option<Backup>),
    Restore(RestoreWork),
}

/// The source and the destinations of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreWork {
    /// The path of the repository in the target.
    pub repository: String,
    pub backup: Backup,
    /// Each part of the backup, and the copy that it fills.
    pub copies: Vec<(Part, CopyKey)>,
    /// The group has no data yet, so its services do not start before the switch, nor after a
    /// failure.
    pub is_first: bool,
}

/// The progress of a [`DataOperation`].
///
/// | work | phases |
/// |---|---|
/// | backup | `waiting`, `capturing`, `uploading`, `verifying`, `succeeded` |
/// | restore | `waiting`, `filling`, `stopping`, `switched`, `succeeded` |
///
/// Each phase but `switched` can lead to `failed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataPhase {
    /// For its node, which runs two at a time, or for a rollout of the group.
    Waiting,
    Capturing,
    Uploading,
    Verifying,
    /// New copies are written while the services run.
    Filling,
    /// The copies are whole and synced, and the scheduler stops the services.
    Stopping,
    /// The new copies are the primaries. The services start once their markers say so.
    Switched,
    Succeeded,
    Failed,
}

impl DataPhase {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            DataPhase::Waiting => "waiting",
            DataPhase::Capturing => "capturing",
            DataPhase::Uploading => "uploading",
            DataPhase::Verifying => "verifying",
            DataPhase::Filling => "filling",
            DataPhase::Stopping => "stopping",
            DataPhase::Switched => "switched",
            DataPhase::Succeeded => "succeeded",
            DataPhase::Failed => "failed",
        }
    }

    pub const fn has_ended(self) -> bool {
        matches!(self, DataPhase::Succeeded | DataPhase::Failed)
    }
}
