//! The backups that `backup.every` adds between the scheduled ones.

use super::Warning;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of the frequent backups of one data group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FrequentBackupsView {
    /// Such as `shop/db` or `shop/@project`.
    pub group: String,
    /// The interval that the manifest asks for.
    pub every_ms: u64,
    /// The real interval, if it is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stretched_to_ms: Option<u64>,
    /// The length of the pause that has stretched it. Omitted if the backup itself has taken that long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u64>,
    /// The time of the oldest backup of any kind. RFC 3339. Omitted before the first success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<String>,
    /// The time up to which the target has all writes. RFC 3339. Omitted before the first success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_until: Option<String>,
    /// The node whose directory is the target, so that the backups may be lost with the hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_node: Option<String>,
    /// The reason why the last one did not continue a running PostgreSQL by its WAL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_backup_cause: Option<String>,
    /// The reason why they fail or are not made at present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Warning>,
}

/// Frequent backups that one rule keeps, or between which the WAL has no gap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupRangeView {
    /// The time of the first one. RFC 3339.
    pub from: String,
    /// The time of the last one. RFC 3339.
    pub to: String,
    pub count: u64,
    /// True if they are old enough to be thinned to one of each hour.
    pub is_hourly: bool,
    /// The service whose PostgreSQL can go back to any second of the range. Such a range overlaps others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub any_second_of: Option<String>,
}
