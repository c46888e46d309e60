//! The progress and result of a backup, restore or promotion.

use super::{ForgottenView, VolumeBackupView, Warning};
use jaco_model::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A backup or restore of a data group that is in progress, or has recently ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperationView {
    pub id: u64,
    /// The data group, such as `shop/db`, or `shop/db@1` for a further replica.
    pub group: String,
    /// `backup`, `restore` or `promotion`.
    pub kind: String,
    /// The node that performs it.
    pub node: String,
    /// Empty for a promotion.
    pub target: String,
    /// `waiting`; `capturing`, `uploading` and `verifying` of a backup; `filling`, `stopping` and
    /// `switched` of a restore; `succeeded` or `failed`.
    pub phase: String,
    /// True if the phase never changes again.
    pub ended: bool,
    /// The backup that is restored, or that was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<VolumeBackupView>,
    /// The older backups that were forgotten after the group's last backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<ForgottenView>,
    /// The reason why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Fault>,
    /// The command that returns to the data which it has replaced, while that is a retired copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    pub warnings: Vec<Warning>,
}
