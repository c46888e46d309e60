//! The requests of an agent, and the answers of its daemon.

use super::{
    BaseBackupWal, ControlQuery, DirectoryUse, PassKind, PassProgress, PassResult, ScanOrder,
    ScanReport, StandbyNews, StandbyState, Task, WalState,
};
use jaco_model::catalog::Catalog;
use jaco_model::command::Maintenance;
use jaco_model::entity::{Backup, Coverage, DataPhase, ForgottenBackup, Part};
use jaco_model::{Fault, Millis, WallMs};
use serde::{Deserialize, Serialize};

/// A request of the agent. Its answer is [`Answer::Done`] unless stated otherwise.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// The first request. Returns [`Answer::Task`].
    Task,
    /// Paths are relative to the task's repository.
    Store(StoreRequest),
    /// The repository exists. The answer waits until the state has recorded this.
    Opened,
    Phase(DataPhase),
    /// Pauses or stops the writers. Returns [`Answer::Time`], the time of the recovery point.
    Pause,
    /// Lets the writers go on, and returns [`Answer::Held`], or [`Answer::Done`] if there were none.
    /// Fails if the pause was broken, which voids the recovery point.
    Resume,
    /// The volumes are no longer read, and the `after` hook can run. Returns [`Answer::Time`], the
    /// time of the recovery point: that of the pause, or else of the task's start.
    Captured,
    /// Returns [`Answer::Time`], by the clock that dates the recovery points.
    Now,
    /// Returns the next bytes of a command's output as the payload, and starts the command at the
    /// first request. An empty payload is the end. It fails instead unless the exit code was 0.
    Read(Source),
    /// The backup exists, whatever becomes of the maintenance that follows.
    Published {
        backup: Box<Backup>,
        shrank_from: Option<u64>,
    },
    /// Like [`Request::Published`], for a frequent backup. That may have had no need to write, and a
    /// further one may follow.
    Covered(Box<Coverage>),
    /// This backup is gone, whatever becomes of the rest of the maintenance.
    Forgot(ForgottenBackup),
    /// The payload is the next part of an export.
    Output,
    /// Reverses this connection, without an answer: the daemon sends [`StoreRequest`]s, and the
    /// agent replies.
    Serve,
    /// Turns this connection into a pipe to the other agent of a refresh, without an answer. Plain
    /// bytes follow in both directions.
    Pipe,
    /// Returns [`Answer::Pass`] once the receiver shall begin one, or [`Answer::Done`] to end its task.
    NextPass,
    Progress(PassProgress),
    /// The copies have the pass, and are synced.
    Passed(PassResult),
    /// Returns [`Answer::Scan`] once the source of a standby shall scan its files.
    #[serde(rename = "NextLook")]
    NextScan,
    /// The scan has ended. If it has made a recovery point, the standby has that point durably.
    #[serde(rename = "Looked")]
    Scanned(ScanReport),
    /// The standby's agent also sends [`Request::Progress`] while its copies are filling.
    #[serde(rename = "Followed")]
    StandbyNews(StandbyNews),
    /// The WAL of the standby's recovery point has all commits up to this time, which may be later
    /// than that of the other files. It comes with each batch, also during a point, and after each
    /// `StandbyNews`.
    #[serde(rename = "LogReached")]
    WalReached(WallMs),
    /// Returns the output of `pg_controldata` as the payload.
    ControlData(ControlQuery),
    /// Returns a payload that changes with each start of the container which has last answered
    /// [`Request::ControlData`].
    ServerStart,
    /// Gives the agent of a source the share of the processor and the disks that it has in a pause.
    RaiseWeight,
    /// Ends [`Request::RaiseWeight`].
    LowerWeight,
    /// It precedes each [`Request::Scanned`] of a source.
    #[serde(rename = "Log")]
    Wal(WalState),
    /// Calls `pg_backup_start`. A backup gets [`Answer::Missing`] if no server runs.
    #[serde(rename = "BeginLivePoint")]
    BeginBaseBackup,
    /// Like [`Request::BeginBaseBackup`], even if other services write beside the server. The agent
    /// captures their files afterwards, at an instant up to which it has the WAL.
    BeginBaseBackupOfServer,
    /// Calls `pg_backup_stop`, and returns [`Answer::BaseBackup`]. A standby has that WAL by then. For
    /// a backup it stays in `pg_wal` until [`Request::Captured`].
    #[serde(rename = "EndLivePoint")]
    EndBaseBackup,
    /// Asks whether a scan may treat the PostgreSQL in these parts as it would without `sync`. Returns
    /// [`Answer::Missing`] while its stream is awaited.
    PlainPoint(Vec<Part>),
    /// Like [`Request::Pause`], but spares the server whose WAL is read, unless it can write to one of
    /// these parts.
    PauseForFiles(Vec<Part>),
    /// The last request.
    Finish(Box<Result<Outcome, Fault>>),
}

/// A command in the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The dump at this position of [`jaco_model::entity::Contents::dumps`].
    Dump(usize),
    Tar,
}

/// An operation on the files of a target. Paths are relative, with `/` between their parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreRequest {
    /// Returns the file or exactly `(offset, length)` of it as the payload, or [`Answer::Missing`].
    Read { path: String, range: Option<(u64, u64)> },
    /// Stores the payload, whole and durably or not at all. It replaces an existing file.
    Write { path: String },
    /// Returns [`Answer::Entries`]: the files at any depth below a directory, which may be absent.
    List { directory: String },
    /// A file that is absent is no error.
    Remove { path: String },
}

/// The reply to a request.
pub type Reply = Result<Answer, Fault>;

/// The result of a request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Done,
    Missing,
    Entries(Vec<TargetFile>),
    Task(Box<Task>),
    Time(WallMs),
    /// The whole length of a pause, with the time that the engine took to begin and end it.
    Held(Millis),
    Pass(PassKind),
    #[serde(rename = "Look")]
    Scan(Box<ScanOrder>),
    #[serde(rename = "LivePoint")]
    BaseBackup(BaseBackupWal),
}

/// A file in a target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetFile {
    /// Relative to the listed directory.
    pub path: String,
    pub size: u64,
}

/// The size of a part without its excluded files, and the room on its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartEstimate {
    /// Bytes of its files, without holes. The files of hard links count once.
    pub size: u64,
    pub files: u64,
    /// The bytes of the files that have just been written, which a pause needs in a spool.
    pub busy_bytes: u64,
    /// The bytes of the file system that gets the spool, as `df` counts them.
    pub disk_used: u64,
    pub disk_available: u64,
}

/// The result of a task.
#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "an agent has one")]
pub enum Outcome {
    Done,
    BackedUp(Backup, Maintenance),
    /// Empty if the repository does not exist.
    Listed(Catalog),
    /// A file has changed.
    Written,
    /// The digest of the files that the WAL does not cover, or `None` without PostgreSQL.
    Fingerprint(Option<u64>),
    Measured(Vec<DirectoryUse>),
    /// Has an entry for each place.
    Estimated(Vec<Result<PartEstimate, Fault>>),
    Standby(StandbyState),
    /// Like [`Outcome::Standby`], for settled copies that lack WAL which their node has confirmed.
    #[serde(rename = "ShortLog")]
    ShortWal(StandbyState),
}
