//! The progress of the backups that `backup.every` adds between the scheduled ones.

use super::Backup;
use crate::{Fault, Millis, WallMs};
use serde::{Deserialize, Serialize};

/// The outcome of a group's frequent backups so far. Its node replaces it after each attempt, and
/// plans the next one by it, so another daemon or node goes on from here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrequentBackups {
    /// The start of the last attempt.
    pub attempted_at: WallMs,
    /// Set if the next attempt is later than `every` asks.
    pub stretch: Option<Stretch>,
    /// The result of the last success.
    pub coverage: Option<Coverage>,
    /// Set unless the last attempt has succeeded.
    pub failure: Option<LastingFault>,
    /// The time at which the repository was last searched for lost packs, and thinned.
    pub maintained_at: Option<WallMs>,
    /// The time of the last prune, or of the first attempt.
    pub pruned_at: WallMs,
    /// The error of the last maintenance.
    pub maintenance_fault: Option<Fault>,
}

/// The times to which the backups in a repository can take their group back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The time of the oldest backup with files, of any kind.
    pub oldest: WallMs,
    pub newest: Backup,
    /// `newest` has all writes up to this time. It is later than that backup's own if the files have
    /// not changed since.
    pub until: WallMs,
    /// The reason why a running PostgreSQL was not continued by its WAL. It follows a "because".
    pub full_backup_cause: Option<String>,
}

/// An interval that is longer than `every`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    pub interval: Millis,
    /// The length of the pause that causes it. `None` if the backup itself has taken the interval.
    pub pause: Option<Millis>,
}

/// Attempts that have failed in a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastingFault {
    /// The start of the first one.
    pub since: WallMs,
    /// The error of the last one.
    pub fault: Fault,
}

impl FrequentBackups {
    /// A target that restarts, or a rollout that breaks a pause, must wake nobody.
    const ALERT_AFTER: Millis = Millis::secs(15 * 60);

    /// Returns the failure if it has lasted long enough for an alert.
    pub fn alarming_failure(&self) -> Option<&LastingFault> {
        let has_lasted = |failure: &&LastingFault| {
            failure.since.after(FrequentBackups::ALERT_AFTER) <= self.attempted_at
        };
        self.failure.as_ref().filter(has_lasted)
    }
}
