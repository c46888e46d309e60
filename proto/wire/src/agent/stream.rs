//! The frames of the streamed WAL, and the replies of the standby (ADR 0100).
//!
//! ```text
//! standby  Ready          Confirmed …
//! source         Begin Wal Wal Beat …
//! ```
//!
//! The WAL store opens one [pipe](super::Request::Pipe) for each stream. Each frame reaches it as
//! the payload of an empty message.

use super::ServerRun;
use jaco_model::WallMs;
use serde::{Deserialize, Serialize};

/// A message of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalFrame {
    /// The WAL follows from `start`, and ends at `written` on the server's disk. It continues the
    /// standby's WAL if it starts at the [`WalResume`] and repeats those bytes.
    Begin { run: ServerRun, start: u64, written: u64 },
    /// It has the bytes that follow those of the frame before.
    #[serde(rename = "Log")]
    Wal { start: u64 },
    /// A heartbeat, sent each second, even before `Begin`. Earlier frames have each commit that was
    /// acknowledged before `time`. In sync, its confirmation renews the lease of the primary.
    Beat { number: u64, time: Option<WallMs> },
}

/// A message of the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalReply {
    /// The first one. It is `None` if the standby has no WAL.
    Ready(Option<WalResume>),
    /// It answers all frames that were stored with one sync, once there was a `Begin`.
    Confirmed(WalConfirmation),
}

/// The place from which a stream can continue the WAL of a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalResume {
    pub run: ServerRun,
    /// The start of the last stored page.
    pub from: u64,
}

/// The WAL that is on the disk of a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalConfirmation {
    /// The WAL has no gap from this LSN on.
    pub start: u64,
    /// The LSN after the last byte.
    pub end: u64,
    /// The start of the copies' recovery point, if this WAL continues it. Without one, a promotion would
    /// lack these bytes, so they must release no commit.
    pub point: Option<u64>,
    /// It continues no recovery point because the WAL since the last one took too much of the disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_point_overdue: bool,
    /// The number of the last [`WalFrame::Beat`].
    pub beat: Option<u64>,
    /// The time that the WAL of the copies' recovery point has reached.
    pub time: Option<WallMs>,
}
