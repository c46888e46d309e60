//! The tasks of the agents of a standby, and the results that they tell their daemons.
//!
//! As in a [move](super::refresh), the two agents talk through a [pipe](super::Request::Pipe), but
//! here the source starts each refresh. Its agent repeats [`NextScan`](super::Request::NextScan) and
//! [`Scanned`](super::Request::Scanned), and its daemon decides when a capture is due. The standby's
//! agent asks nothing, and only tells [`StandbyNews`](super::Request::StandbyNews).
//!
//! The pipe has a second lane for the batches of a database's WAL. Its messages go first, also during a
//! point. The daemons pass both lanes on unread.

use super::{CopyAction, IdShifts, Place, ReceivedPlace, WalStream};
use jaco_model::entity::Part;
use jaco_model::spec::Capture;
use jaco_model::{Fault, Millis, WallMs};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Keeps a standby current, until the pipe closes.
#[derive(Debug, Serialize, Deserialize)]
pub struct FeedTask {
    /// The data may be read-only. A recovery point is spooled in the `work` of the first place.
    pub places: Vec<Place>,
    /// The history file of each place, in the same order. It names the data and counts its refreshes,
    /// so it must be writable, beside the part on the same disk, and go when the part does.
    pub histories: Vec<PathBuf>,
    /// The reason why the WAL of a PostgreSQL in the group must not be shipped. The agent reports it
    /// if it finds such a server. Without one, the recovery points must be pauses.
    #[serde(rename = "log_prohibition")]
    pub wal_prohibition: Option<String>,
    /// As in [`jaco_model::spec::StandbySpec::exclude`].
    #[serde(default)]
    pub exclude: Vec<String>,
    /// As in [`super::WalCutoff::cut_within`].
    #[serde(rename = "cut_log_within", default)]
    pub cut_wal_within: Option<Millis>,
}

/// The copies of a standby.
#[derive(Debug, Serialize, Deserialize)]
pub struct StandbyCopies {
    pub places: Vec<ReceivedPlace>,
    /// A directory for the index, the journal and the standby's time. It must last as long as the
    /// copies are a standby, and be removed when they no longer are. It may not exist yet.
    pub work: PathBuf,
    pub id_shifts: IdShifts,
    /// It is set if the copies were the source of a move, and counts only while `work` has no time.
    pub former: Option<FormerPrimary>,
    /// It is set while the copies pass from one standby to the next.
    #[serde(default)]
    pub kept: Option<KeptParts>,
    /// True if they are settled to replace a lost source, so that a PostgreSQL that archives must
    /// leave its timeline.
    #[serde(default)]
    pub wants_new_timeline: bool,
}

/// Copies that a move has left behind, and that are whole without a refresh.
#[derive(Debug, Serialize, Deserialize)]
pub struct FormerPrimary {
    /// A time at which their services had stopped, and had not started on the new node.
    pub time: WallMs,
    /// As in [`FeedTask::histories`]. They are only read.
    pub histories: Vec<PathBuf>,
}

/// The parts that a standby keeps when others join or leave.
///
/// Settling the earlier standby stores their histories. The next one guards them by these, and
/// changes them only with a point.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeptParts {
    pub parts: Vec<Part>,
    /// As in [`FeedTask::histories`], for all places.
    pub histories: Vec<PathBuf>,
}

/// Takes all that the source sends, until the pipe closes. It then fails with `node_unreachable`.
///
/// It ends with [`super::Outcome::Standby`] if the copies are `Diverged` or `Damaged`. After any
/// fault, such as `no_space`, the standby has its last point, and a new pair of agents goes on.
#[derive(Debug, Serialize, Deserialize)]
pub struct MaintainTask {
    /// The markers of new volumes, which are written before any file.
    pub marks: Vec<CopyAction>,
    pub copies: StandbyCopies,
    /// True if the state or a marker says `standby`. Copies without a time are then `Damaged`, and
    /// are not filled again.
    pub is_whole: bool,
}

/// Settles a standby as [`super::Task::Settle`] does, and makes other copies on its node equal to it.
///
/// It ends with [`super::Outcome::Standby`], and the clones are whole and synced if that is `Whole`.
/// Repeating the task copies only what is missing.
#[derive(Debug, Serialize, Deserialize)]
pub struct CloneTask {
    /// The markers of new volumes, which are written before any file.
    pub marks: Vec<CopyAction>,
    /// Its `wants_new_timeline` applies only to the clones, because the standby goes on.
    pub standby: StandbyCopies,
    /// One for each place of the standby, with the same part.
    pub clones: Vec<ReceivedPlace>,
}

/// The order for one scan of the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanOrder {
    /// Cluster time. It becomes the standby's time unless the writers are held.
    pub now: WallMs,
    /// False while a service with `capture: stop` runs. Nothing is then confirmed either.
    #[serde(rename = "is_quiet_allowed")]
    pub is_quiescent_allowed: bool,
    /// The way to make a recovery point if the files have changed and are not quiescent. `None` if
    /// none is due.
    ///
    /// `Pause` and `Stop` lead to [`super::Request::Pause`] and [`super::Request::Resume`], and `Tar`
    /// to [`super::Request::Read`]. A fault in their answers only fails this scan.
    pub capture: Option<Capture>,
    /// Make a recovery point even if nothing has changed, as WAL shipping needs after a restart.
    pub is_forced: bool,
    /// `None` without `sync`.
    #[serde(default)]
    pub stream: Option<WalStream>,
}

/// The result of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanReport {
    pub finding: Finding,
    /// The time after which the next scan is due. A capture that comes due need not wait for it.
    #[serde(rename = "rest")]
    pub delay: Millis,
    /// It is absent after a scan that has made the standby current without a capture.
    #[serde(default)]
    pub held_back_by: Option<BusyFile>,
}

/// A file or directory whose changes have prevented a recovery point without a capture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BusyFile {
    pub part: Part,
    /// Relative to the part's root.
    pub path: String,
}

/// The state of the source at a scan, and the consequence for the standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// Nothing has changed, and the standby's time was confirmed.
    Unchanged,
    /// The shipped WAL has all changes of its database, and the standby has the other files.
    #[serde(rename = "Logged")]
    CoveredByWal,
    /// The files have changed and are not quiescent, and no capture was due.
    Busy,
    /// A live pass has brought copies that are filling closer. The first recovery point needs a capture,
    /// unless the files are quiescent.
    Filled,
    /// The standby has a new recovery point, which needed no pause.
    #[serde(rename = "Quiet")]
    Quiescent,
    /// The standby has a recovery point by [`ScanOrder::capture`]. `held` is the length of the pause
    /// or the `tar`.
    Captured { held: Millis },
    /// The capture has failed, as with `pause_too_long`. The standby keeps its last recovery point.
    Failed(Fault),
}

/// The durable state of a standby's copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyState {
    /// They have no recovery point yet.
    Filling,
    /// They are one whole recovery point, and have every write that was acknowledged before `time`.
    Whole {
        time: WallMs,
        /// True if the recovery point has WAL, which may have advanced the time beyond its own.
        #[serde(rename = "is_logged")]
        is_covered_by_wal: bool,
        /// The time that this WAL has reached, if other files hold `time` back.
        #[serde(rename = "log_time")]
        wal_time: Option<WallMs>,
    },
    /// They are whole as of `time`, but the source has other data, or older data.
    Diverged {
        time: WallMs,
        #[serde(rename = "log_time")]
        wal_time: Option<WallMs>,
        reason: Fault,
    },
    /// They are no whole recovery point, and must never be promoted.
    Damaged(Fault),
}

/// The news of a standby's agent. It is sent at the start, and whenever the time has advanced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyNews {
    pub state: StandbyState,
    /// The age of the data now, by the monotonic clocks of both agents. `None` at the start.
    pub age: Option<Millis>,
}
