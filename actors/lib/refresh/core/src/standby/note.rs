//! The records with which the two sides of a standby steer their passes. They travel as JSON.

use crate::message::single;
use crate::record::Record;
use crate::{History, Pipe};
use jaco_model::{Fault, Millis, WallMs};
use jaco_wire::agent::{PassKind, WalCutoff};
use serde::{Deserialize, Serialize};

/// One note. The parent module has their order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Note {
    /// The histories of the source, or in a move those of the standby.
    Greeting(Vec<History>),
    Prepare {
        needs_index: bool,
        /// Trust no stamp on either side, so that all files are read again.
        is_full: bool,
    },
    Confirm(Scope, Timing),
    /// It confirms [`Scope::OutsideWal`].
    #[serde(rename = "ConfirmMarked")]
    ConfirmWithCutoff(WalCutoff, Timing),
    Begin(PassKind),
    /// It precedes the end of a recovery point, and so is in its journal.
    Seal(Seal),
    Abort,
    Ready {
        /// The time of the last recovery point for which all files were read. `None` without a point.
        read_at: Option<WallMs>,
    },
}

impl Note {
    pub(crate) fn send(self, pipe: &dyn Pipe) -> Result<(), Fault> {
        pipe.send(single(&Record::Note(self)))
    }
}

/// The files that a confirmation has found unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    All,
    /// All but those that the shipped WAL covers.
    #[serde(rename = "Unlogged")]
    OutsideWal,
}

/// The instant of a recovery point or a confirmation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The standby gets each write that was acknowledged before it.
    pub time: WallMs,
    /// The time from that instant until the sending, by the source's monotonic clock.
    pub age: Millis,
    /// The time from the standby's last answer until the sending, by the same clock.
    pub since_answer: Millis,
}

impl Timing {
    pub fn at(time: WallMs) -> Timing {
        Timing { time, ..Timing::default() }
    }

    /// Returns the age on the standby's node, whose last answer was sent `since_answer` ago. A message
    /// that was held up on its way thus never makes a standby look young.
    pub fn age_after(&self, since_answer: Millis) -> Millis {
        Millis(self.age.0.saturating_add(since_answer.0.saturating_sub(self.since_answer.0)))
    }
}

/// The commit record of a recovery point: a standby applies only a journal that contains it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    pub timing: Timing,
    /// The source's histories, as stored after the files were read.
    pub histories: Vec<History>,
    /// Names the shipped or streamed WAL that may continue the recovery point.
    #[serde(rename = "run")]
    pub wal_name: Option<String>,
    /// True if both sides have read every file again for it, instead of trusting their stamps.
    pub is_full: bool,
    /// The end of the WAL at the recovery point's instant.
    #[serde(rename = "log_mark", default, skip_serializing_if = "Option::is_none")]
    pub wal_cutoff: Option<WalCutoff>,
    /// True if the database's directories stay at their earlier recovery point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_files_only: bool,
    /// True if all other files stay at their earlier recovery point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_database_only: bool,
}
