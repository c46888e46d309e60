//! The unit of atomic writes to the raft store.

use std::sync::Arc;

use raft::eraftpb::{Entry, HardState};

use crate::durable::{Members, Position, SnapshotMeta};

/// Changes that must become durable atomically.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Sequence number, starting at 1 in each run. Echoed in `Persisted`.
    pub seq: u64,
    /// Term, vote and commit index after this batch.
    pub hard_state: HardState,
    /// A snapshot file, which must be durable before the rest of the batch is written.
    pub snapshot: Option<SnapshotFile>,
    /// Entries to remove before appending.
    pub trim: Trim,
    /// Contiguous; they replace everything in the log from the first one on.
    pub entries: Vec<Entry>,
    /// The member list and the index of the entry that set it.
    pub members: Option<(u64, Members)>,
}

/// The metadata and content of a snapshot file.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    pub meta: SnapshotMeta,
    pub data: Arc<Vec<u8>>,
}

/// The entries that a batch removes from the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trim {
    #[default]
    Keep,
    /// Entries up to and including this one.
    Prefix(Position),
    /// All entries. The log restarts after this position of an installed snapshot.
    Whole(Position),
}
