//! Requests and responses for backups of the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/backup`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRequest {
    /// Public age keys that open the backup, besides the recovery key and `backup.recipients`.
    pub recipients: Vec<String>,
    /// Do not encrypt, although there are keys.
    pub plaintext: bool,
    pub images: BackupImages,
}

/// The images that a backup includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupImages {
    None,
    /// Those of the current revisions that no registry serves, and those that were pushed.
    #[default]
    Needed,
    /// All stored images, and those of the current revisions.
    All,
}

/// The description of a backup, which is known before its first byte.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    pub cluster_id: String,
    /// The log index of the state in it.
    pub snapshot_index: u64,
    /// The public keys that open it; empty if it is not encrypted.
    pub recipients: Vec<String>,
    /// The first of the parts that no reachable node has.
    pub missing: Vec<String>,
    /// The number of all such parts.
    pub missing_count: u64,
    /// True if the node had no leader, so that the state may lack the latest changes.
    pub stale: bool,
}

/// Body of `POST /v1/backup/upload`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadBackupRequest {
    /// The name of a target that this cluster owns.
    pub target: String,
    /// Public age keys that open the backup, besides the recovery key and `backup.recipients`.
    #[serde(default)]
    pub recipients: Vec<String>,
    #[serde(default)]
    pub images: BackupImages,
}

/// A backup of the cluster that is whole in a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadedBackupView {
    /// The name of its files in `_cluster` of the target.
    pub name: String,
    pub bytes: u64,
    pub backup: BackupView,
}

/// The scheduled backups of one node, or of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupRow {
    pub host: String,
    /// True for the schedule that the leader follows. Its `host` is `cluster`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster_wide: bool,
    /// A cron expression.
    pub schedule: String,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<String>,
    /// The reason why the last backup failed, or why none can be taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Response to `cluster resume`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResumedView {
    pub was_paused: bool,
}
