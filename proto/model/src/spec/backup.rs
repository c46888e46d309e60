//! The settings of `x-jaco.capture` and `x-jaco.backup`. None of them is part of the spec hash.

use crate::Millis;
use serde::{Deserialize, Serialize};

/// The way in which a point of a data group is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Capture {
    /// The writers are paused, for at most `max_pause`.
    Pause { max_pause: Millis },
    /// The writers are stopped, for at most `max_pause`.
    Stop { max_pause: Millis },
    /// The files are read while the writers run, so they belong to no instant.
    Live,
    /// The command runs in the replica, and prints the mount at `into` as a tar.
    Tar { command: Vec<String>, into: String },
    /// A backup reads PostgreSQL while it runs, and adds its WAL. A standby takes it for `Pause`.
    Postgres,
}

impl Capture {
    /// The default `max_pause` of [`Capture::Pause`].
    pub const MAX_PAUSE: Millis = Millis::secs(10);

    /// The default `max_pause` of [`Capture::Stop`].
    pub const MAX_STOP: Millis = Millis::secs(300);

    /// Returns the name that manifests use.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Capture::Pause { .. } => "pause",
            Capture::Stop { .. } => "stop",
            Capture::Live => "live",
            Capture::Tar { .. } => "tar",
            Capture::Postgres => "postgres",
        }
    }

    /// Returns the way in which the points of a standby are made.
    pub fn for_standby(&self) -> Capture {
        if *self == Capture::Postgres { Capture::default() } else { self.clone() }
    }
}

impl Default for Capture {
    fn default() -> Capture {
        Capture::Pause { max_pause: Capture::MAX_PAUSE }
    }
}

/// The backups of a data group. One service of the group has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSpec {
    /// The name of a target.
    pub to: String,
    /// The times, as [`crate::timetable::Timetable`] parses them.
    pub schedule: String,
    pub timezone: String,
    pub keep: Retention,
    pub dump: Option<Dump>,
    /// False if the backup has only the dump.
    pub files: bool,
    /// A command that runs in the replica before the point.
    pub before: Option<Vec<String>>,
    /// A command that runs in the replica after the point, whatever has failed.
    pub after: Option<Vec<String>>,
    /// Patterns of files to omit. One that begins with `/` is a path in the container, and any other
    /// matches at every depth.
    pub exclude: Vec<String>,
    /// A backup that takes longer has failed.
    pub timeout: Millis,
    /// The interval of the frequent backups between the scheduled ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<Millis>,
}

/// The numbers of backups that stay, as in `restic forget`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention { last: 3, hourly: 0, daily: 7, weekly: 4, monthly: 6, yearly: 0 }
    }
}

/// A command in the replica whose output is stored as a file of the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dump {
    pub command: Vec<String>,
    /// A file name without a directory.
    pub name: String,
    pub user: Option<String>,
}
