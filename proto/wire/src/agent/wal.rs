//! The questions and the news of the source's agent about the WAL of PostgreSQL (ADR 0073).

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

/// The state of the WAL at its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalState {
    /// The WAL needs a recovery point, even if no file has changed.
    pub is_point_due: bool,
    /// The reason why the WAL is not shipped. It is absent if it is, or if there is no PostgreSQL.
    pub obstacle: Option<String>,
}

/// The end of the WAL at the instant of the files outside the data directory (ADR 0094).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalCutoff {
    /// The LSN after the last byte. It is 0 for a recovery point that has the data directory too.
    #[serde(rename = "address")]
    pub lsn: u64,
    /// A promotion cuts the WAL at the cut-off LSN, unless the files are older than the WAL by more than
    /// this. With `None` it uses all WAL.
    pub cut_within: Option<Millis>,
}

/// The stream of a group with `sync`, at the start of a scan (ADR 0101).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalStream {
    /// The files of a server need [`super::Request::PlainPoint`].
    Absent,
    Flowing {
        /// As in [`ServerRun::id`].
        run: u64,
        /// The stream continues the standby's recovery point.
        has_point: bool,
        #[serde(rename = "is_live_point_due")]
        is_base_backup_due: bool,
    },
}

/// The WAL that a base backup needs, and its `backup_label`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseBackupWal {
    pub run: ServerRun,
    pub start: u64,
    /// The LSN after the last byte.
    pub end: u64,
    pub label: String,
}
