//! The raft-rs `Storage` implementation, backed by an in-memory mirror of the durable log.

use std::cell::Cell;
use std::sync::Arc;

use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::batch::Batch;
use crate::convert::members_to_pb;
use crate::durable::DurableLog;

/// Serves raft-rs from memory, so reads never block on the disk.
#[derive(Debug, Default)]
pub(crate) struct Log {
    durable: DurableLog,
    /// The bytes of the newest snapshot while a peer needs them.
    snapshot_data: Option<Arc<Vec<u8>>>,
    /// An older snapshot is useless to a new member, because its member list lacks that member.
    snapshot_index_min: u64,
    /// A `Cell`, because `Storage::snapshot` takes `&self`.
    snapshot_wanted: Cell<bool>,
}

impl Log {
    pub(crate) fn new(durable: DurableLog) -> Log {
        Log { durable, ..Log::default() }
    }

    pub(crate) fn durable(&self) -> &DurableLog {
        &self.durable
    }

    pub(crate) fn apply(&mut self, batch: &Batch) {
        if batch.snapshot.is_some() {
            self.snapshot_data = None;
        }
        self.durable.apply(batch);
    }

    /// Requires snapshots for peers to include the entry at `index`, which added a member.
    pub(crate) fn require_snapshot_from(&mut self, index: u64) {
        self.snapshot_index_min = self.snapshot_index_min.max(index);
    }

    /// Returns the index that a snapshot for peers must include.
    pub(crate) fn snapshot_index_min(&self) -> u64 {
        self.snapshot_index_min
    }

    /// Caches or releases the content of the latest snapshot.
    pub(crate) fn set_snapshot_data(&mut self, snapshot_data: Option<Arc<Vec<u8>>>) {
        self.snapshot_data = snapshot_data;
    }

    /// Returns true if raft-rs requested an unavailable snapshot since the last call.
    pub(crate) fn take_snapshot_wanted(&mut self) -> bool {
        self.snapshot_wanted.take()
    }

    /// Returns true if the latest snapshot is recent enough for every peer.
    pub(crate) fn is_snapshot_recent(&self) -> bool {
        let index = self.durable.snapshot.at.index;
        index > 0 && index >= self.snapshot_index_min
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let conf_state = members_to_pb(&self.durable.snapshot.members);
        Ok(RaftState { hard_state: self.durable.hard_state, conf_state })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.durable.truncated.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let mut entries = Vec::new();
        let mut budget = max_size.into().unwrap_or(u64::MAX);
        for index in low..high {
            let Some(entry) = self.durable.entry(index) else {
                return Err(raft::Error::Store(StorageError::Unavailable));
            };
            let size = size_of_entry(entry);
            // Always return at least one entry, even if it exceeds the limit.
            if size > budget && !entries.is_empty() {
                break;
            }
            budget = budget.saturating_sub(size);
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing = if index < self.durable.truncated.index {
            StorageError::Compacted
        } else {
            StorageError::Unavailable
        };
        self.durable.term(index).ok_or(raft::Error::Store(missing))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.durable.truncated.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.durable.last_index())
    }

    /// raft-rs panics on any error other than `SnapshotTemporarilyUnavailable`.
    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let meta = &self.durable.snapshot;
        let fits = self.is_snapshot_recent() && meta.at.index >= request_index;
        let fitting = if fits { self.snapshot_data.as_ref() } else { None };
        let Some(snapshot_data) = fitting else {
            self.snapshot_wanted.set(true);
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        };
        let mut snapshot = Snapshot { data: snapshot_data.to_vec(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        metadata.index = meta.at.index;
        metadata.term = meta.at.term;
        metadata.set_conf_state(members_to_pb(&meta.members));
        Ok(snapshot)
    }
}

/// Returns the encoded size of an entry, which counts against the byte limits.
pub(crate) fn size_of_entry(entry: &Entry) -> u64 {
    prost_raft::Message::encoded_len(entry) as u64
}
