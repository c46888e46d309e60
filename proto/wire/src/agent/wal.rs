//! The questions and the news of the source's agent about the log of PostgreSQL (ADR 0073).

use super::ServerRun;
use jaco_model::Millis;
use serde::{Deserialize, Serialize};

/// A call of `pg_controldata` in the replica that runs the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlQuery {
    /// The names or paths of the program, which are tried in this order.
    pub programs: Vec<String>,
    /// The data directory in the replica.
    pub directory: String,
    /// The owner of the server's files, as the agent sees it. The server can choose the programs, so
    /// they must run as this user.
    pub uid: u32,
    pub gid: u32,
}

/// The state of the log at its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalState {
    /// The log needs a point, even if no file has changed.
    pub is_point_due: bool,
    /// The reason why the log is not shipped. It is absent if it is, or if there is no PostgreSQL.
    pub obstacle: Option<String>,
}

/// The end of the log at the instant of the files outside the data directory (ADR 0094).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalCutoff {
    /// The address after the last byte. It is 0 for a point that has the data directory too.
    #[serde(rename = "address")]
    pub lsn: u64,
    /// A promotion cuts the log at the mark, unless the files are older than the log by more than
    /// this. With `None` it uses all log.
    pub cut_within: Option<Millis>,
}

/// The stream of a group with `sync`, at the start of a look (ADR 0101).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalStream {
    /// The files of a server need [`super::Request::PlainPoint`].
    Absent,
    Flowing {
        /// As in [`ServerRun::id`].
        run: u64,
        /// The stream continues the standby's point.
        has_point: bool,
        #[serde(rename = "is_live_point_due")]
        is_base_backup_due: bool,
    },
}

/// The log that a live point needs, and its `backup_label`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseBackupWal {
    pub run: ServerRun,
    pub start: u64,
    /// The position after the last byte.
    pub end: u64,
    pub label: String,
}
