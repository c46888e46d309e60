//! The progress of the cluster's own backup schedule, which the leader follows.

use crate::WallMs;
use serde::{Deserialize, Serialize};

/// Exists while the cluster has the setting [`ClusterBackup::SCHEDULE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBackup {
    /// The times of the schedule up to this one need no backup any more.
    pub done_until: WallMs,
    pub succeeded_at: Option<WallMs>,
    /// The last attempt, if it has failed.
    pub failure: Option<FailedBackup>,
}

impl ClusterBackup {
    /// The setting with the cron expression.
    pub const SCHEDULE: &str = "backup.schedule";
    /// The setting with the name of the target.
    pub const TARGET: &str = "backup.to";
    /// The setting with the number of backups that stay.
    pub const KEEP: &str = "backup.keep";
    pub const KEYS: [&str; 3] = [Self::KEEP, Self::SCHEDULE, Self::TARGET];
    pub const KEEP_DEFAULT: usize = 7;
    /// The name of the cluster's backup schedule in lists, problems and errors. A node's own
    /// schedule appears there under the node's name.
    pub const SUBJECT: &str = "cluster";
}

/// A failed attempt at a scheduled backup of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedBackup {
    /// Its time in the schedule.
    pub due: WallMs,
    pub cause: String,
    /// The time of the next attempt, unless the schedule has an earlier one.
    pub retry_at: WallMs,
}
