//! The orders of a WAL receiver, and its news about one server of PostgreSQL (ADR 0099).
//!
//! The WAL receiver keeps one spare connection to its daemon. The daemon sends one
//! [`WalReceiverOrder`] on it, and receives [`WalReceiverReply`]s. Closing the connection ends that
//! order, and no other.

use jaco_postgres::version::SUPPORTED;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Serves [`WalReceiverOrder`]s until the daemon closes the first connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WalReceiverTask {
    /// The server's first process, in the PID namespace of its replica.
    pub pid: u32,
    /// A superuser of the server.
    pub user: String,
    /// A file in the replica. Its content replaces `user`.
    pub user_file: Option<String>,
    /// The file in the replica that makes commits wait. The WAL receiver of a backup has none: it changes
    /// no setting, and has no stream.
    pub setting_file: Option<String>,
    /// An earlier WAL receiver may have left the setting in force, even if that file is gone.
    pub may_commits_wait: bool,
}

/// One run of a server with one set of tablespaces. LSNs compare only within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRun {
    /// Changes with each start of the server and each change in `pg_tblspc`, but not with the WAL
    /// receiver.
    pub id: u64,
    /// The system identifier.
    pub system: u64,
    pub timeline: u32,
    pub page_bytes: u64,
    pub segment_bytes: u64,
    /// The major version.
    pub version: u32,
}

/// A message of the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalReceiverOrder {
    /// Returns [`WalReceiverNews::Checked`] or an obstacle at least each second. No obstacle ends this order.
    Watch,
    /// Returns [`WalReceiverNews::Streaming`], and then [`WalReceiverNews::Wal`] without a gap.
    /// Without `from`, the stream begins with the current segment. A temporary slot keeps the
    /// unconfirmed WAL.
    Stream { run: ServerRun, from: Option<u64> },
    /// Follows `Stream`. The standby has the WAL before this LSN, so those commits may return.
    Confirm(u64),
    /// Makes commits wait, and returns [`WalReceiverNews::Proved`]. They may also wait after a failure.
    Prove(ServerRun),
    /// Ends an earlier `Prove`, lets all commits return, and returns [`WalReceiverNews::Released`]
    /// once the server needs no WAL receiver. It works without a login.
    Release,
    /// Follows a release. Takes out of `postgresql.auto.conf` the include that `Watch` keeps there.
    RemoveLine,
    /// Calls `pg_backup_start`, and returns [`WalReceiverNews::BackupBegun`].
    BeginBackup(ServerRun),
    /// Follows `BeginBackup`. Calls `pg_backup_stop`, and returns [`WalReceiverNews::BackupEnded`].
    EndBackup,
}

/// A message of the WAL receiver.
pub type WalReceiverReply = Result<WalReceiverNews, WalReceiverObstacle>;

/// A result of a [`WalReceiverOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalReceiverNews {
    Checked(ServerCheck),
    /// The LSN of the stream's first byte.
    Streaming(u64),
    /// The payload has the bytes.
    #[serde(rename = "Log")]
    Wal(WalChunk),
    /// Each commit that has not waited is before this LSN.
    Proved(u64),
    Released,
    LineRemoved,
    /// The LSN at which a recovery of the backup starts.
    BackupBegun(u64),
    BackupEnded(BackupEnd),
}

/// The state of a server that admits the WAL receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerCheck {
    pub run: ServerRun,
    /// The data directory in the replica.
    pub directory: String,
    /// The end of the WAL on the server's disk.
    pub written: u64,
    /// The room on the disk of `pg_wal`.
    pub free_bytes: u64,
    /// The setting that makes commits wait is in force. Once it was reset, this stays false until the
    /// next proof. False does not mean that no commit waits: only a release does.
    pub has_setting: bool,
    /// A [`WalReceiverObstacle::OwnSetting`] that rules out sync, but not the stream.
    pub conflict: Option<WalReceiverObstacle>,
    /// The settings and objects whose writes a promotion or a power cut would lose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volatility: Vec<jaco_model::entity::Volatility>,
}

/// The place of some bytes of the WAL. They may begin and end anywhere in a page or a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalChunk {
    /// The LSN of the first byte.
    pub start: u64,
    /// The end of the WAL on the server's disk when the chunk was sent.
    pub written: u64,
}

impl WalChunk {
    pub const BYTES_MAX: usize = 1 << 20;
}

/// The result of `pg_backup_stop`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupEnd {
    /// The backup needs the WAL before this LSN.
    pub end: u64,
    /// The content of `backup_label`.
    pub label: String,
}

/// A reason why a WAL receiver cannot do its work. Its text completes "not in sync, because".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalReceiverObstacle {
    /// No replica of the group runs PostgreSQL now.
    NoServer,
    SeveralServers,
    /// The server is starting, recovering or stopping, or has closed the connection.
    NotReady,
    UnknownVersion,
    /// The server admits no login or stream, with its message.
    Refused {
        message: String,
        remedy: String,
    },
    /// The user has given a setting this value.
    OwnSetting {
        name: String,
        value: String,
    },
    /// The server's run is not that of the order.
    NewRun,
    /// The server does not have the WAL at the LSN of the stream.
    Gap,
    /// The WAL receiver cannot start or has ended, with this message. Only another WAL receiver can
    /// go on.
    #[serde(rename = "NoTap")]
    NoWalReceiver(String),
    Failed(String),
}

impl fmt::Display for WalReceiverObstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            WalReceiverObstacle::NoServer => "no replica runs PostgreSQL on this data",
            WalReceiverObstacle::SeveralServers => {
                "the data belongs to several servers of PostgreSQL"
            }
            WalReceiverObstacle::NotReady => "PostgreSQL is not running, or is not ready",
            WalReceiverObstacle::UnknownVersion => {
                &format!("the version of PostgreSQL is not one of {SUPPORTED}")
            }
            WalReceiverObstacle::Refused { message, remedy } => {
                &format!("PostgreSQL refuses JACO: {message}; {remedy}")
            }
            WalReceiverObstacle::OwnSetting { name, value } => {
                &format!("PostgreSQL has the setting `{name} = '{value}'`")
            }
            WalReceiverObstacle::NewRun => {
                "PostgreSQL has restarted, or its tablespaces have changed"
            }
            WalReceiverObstacle::Gap => {
                "PostgreSQL has reused a part of its WAL before that was sent"
            }
            WalReceiverObstacle::NoWalReceiver(message) | WalReceiverObstacle::Failed(message) => {
                message
            }
        };
        formatter.write_str(text)
    }
}
