//! The times to which data can be restored. Nothing here tells what a backup contains.

use super::{BackupRangeView, Warning};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// The recovery points that a target has of a service's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryPointsView {
    /// The times of the sound backups with files, except those of `backup.every`. Oldest first, in
    /// RFC 3339.
    pub backups: Vec<String>,
    /// The backups of `backup.every`, oldest first.
    pub ranges: Vec<BackupRangeView>,
    /// Names the damage to the backups, and the repositories that could not be read.
    pub warnings: Vec<Warning>,
    /// Omitted unless the request has a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen: Option<RecoveryPointView>,
}

/// The data that `--at` with one time would get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryPointView {
    /// The time of the request, in milliseconds since the Unix epoch.
    pub at: u64,
    /// The error with which a restore to that time would fail. All later fields are then omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Warning>,
    /// The time of the backup that has the files. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The time up to which PostgreSQL gets the commits, if that is after the backup. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commits_until: Option<String>,
    /// True if only the next backup will have that time. A command waits for it.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub awaits_next_backup: bool,
    /// The paths at which the service mounts the data of that backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// True if the service is a PostgreSQL server, which `jaco run --at` starts on that data.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_postgres: bool,
    /// The ways in which the data may differ from that of the time, such as a gap or a wrong clock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}
