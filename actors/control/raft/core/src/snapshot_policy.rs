//! Decides when to take a snapshot and how far to compact the log.

use std::time::Duration;

use jaco_kit_core::{Mono, Now};

use crate::batch::{SnapshotFile, Trim};
use crate::config::SnapshotPolicy;
use crate::durable::{DurableLog, Position, SnapshotMeta};
use crate::storage::size_of_entry;

/// Tracks log growth since the last snapshot, and the snapshot in progress.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    policy: SnapshotPolicy,
    entries: u64,
    bytes: u64,
    /// Size of the latest snapshot. Zero after a restart, which at worst causes one early snapshot.
    snapshot_bytes: u64,
    /// A peer needs a newer snapshot.
    is_demanded: bool,
    /// The last attempt failed to encode.
    needs_retry: bool,
    /// Single-node cluster only: time of the first command since the last snapshot.
    changed: Option<Mono>,
    /// Start time of the last snapshot.
    begun: Option<Mono>,
    /// Index of the last snapshot that began. `None` if it failed or was discarded.
    begun_index: Option<u64>,
    taking: Option<SnapshotMeta>,
    /// Taken, waiting for a batch.
    pub(crate) taken: Option<SnapshotFile>,
    /// Being read from disk for a peer.
    pub(crate) loading: Option<Position>,
}

impl Snapshots {
    pub(crate) fn new(policy: SnapshotPolicy) -> Snapshots {
        Snapshots { policy, ..Snapshots::default() }
    }

    pub(crate) fn count_applied(&mut self, bytes: u64) {
        self.entries += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Records that a single-node cluster applied a command.
    pub(crate) fn record_lone_change(&mut self, now: Now) {
        self.changed.get_or_insert(now.mono);
    }

    /// Requests a snapshot that includes `index` for a peer, unless one is already in progress.
    pub(crate) fn demand(&mut self, index: u64) {
        self.is_demanded |= self.begun_index.is_none_or(|begun| begun < index);
    }

    /// Returns the earliest start of the next snapshot, if one is needed.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let due = self.is_due().then(|| self.not_before());
        due.into_iter().chain(self.lone_deadline()).min()
    }

    /// Returns true if a snapshot should start.
    pub(crate) fn is_allowed(&self, now: Now) -> bool {
        self.deadline().is_some_and(|at| now.mono >= at)
    }

    pub(crate) fn begin(&mut self, now: Now, meta: SnapshotMeta) {
        self.begun_index = Some(meta.at.index);
        self.taking = Some(meta);
        self.begun = Some(now.mono);
        self.clear_triggers();
    }

    /// Ends the snapshot in progress. Returns `None` if it is not the one at `at`.
    pub(crate) fn end(&mut self, at: Position) -> Option<SnapshotMeta> {
        self.taking.take_if(|meta| meta.at == at)
    }

    pub(crate) fn record_size(&mut self, file: &SnapshotFile) {
        self.snapshot_bytes = file.data.len() as u64;
    }

    /// Schedules another attempt after the minimum interval.
    pub(crate) fn retry(&mut self) {
        self.needs_retry = true;
        self.begun_index = None;
    }

    /// Clears all triggers, because a snapshot covers every applied entry.
    pub(crate) fn clear_triggers(&mut self) {
        self.changed = None;
        self.entries = 0;
        self.bytes = 0;
        self.is_demanded = false;
        self.needs_retry = false;
    }

    /// Discards all pending work after a snapshot from the leader was installed.
    pub(crate) fn reset(&mut self) {
        self.clear_triggers();
        self.taking = None;
        self.taken = None;
        self.loading = None;
        self.begun_index = None;
    }

    /// Returns the entries to compact once the snapshot at `at` is durable.
    pub(crate) fn trim(&self, log: &DurableLog, at: Position) -> Trim {
        let by_count = at.index.saturating_sub(self.policy.trailing_entries);
        let mut keep_from = at.index + 1;
        let mut bytes = 0_u64;
        // Keep a tail, so that slow followers can catch up without a snapshot.
        while keep_from > by_count + 1 {
            let Some(entry) = log.entry(keep_from - 1) else { break };
            bytes = bytes.saturating_add(size_of_entry(entry));
            if bytes > self.byte_limit() {
                break;
            }
            keep_from -= 1;
        }
        let index = keep_from - 1;
        match log.term(index) {
            Some(term) if index > log.truncated.index => Trim::Prefix(Position { index, term }),
            _ => Trim::Keep,
        }
    }

    /// Keeps the log, which is held in memory, in proportion to the state (Ongaro's dissertation,
    /// section 5.1.2). A follower that lags by more receives fewer bytes with a snapshot.
    fn byte_limit(&self) -> u64 {
        (2 * self.snapshot_bytes).max(self.policy.log_bytes_min).min(self.policy.log_bytes_max)
    }

    fn not_before(&self) -> Mono {
        let SnapshotPolicy { interval_min, interval_min_for_peers, .. } = self.policy;
        let interval = match (self.is_demanded, self.needs_retry) {
            // Each new member causes at most one demand, so the joins limit the rate.
            (true, false) => Duration::ZERO,
            (true, true) => interval_min.min(interval_min_for_peers),
            (false, _) => interval_min,
        };
        self.begun.map_or(Mono(0), |at| at.plus(interval))
    }

    fn is_due(&self) -> bool {
        let is_long = self.entries >= self.policy.every_entries || self.bytes >= self.byte_limit();
        (is_long || self.is_demanded || self.needs_retry) && self.is_idle()
    }

    fn is_idle(&self) -> bool {
        self.taking.is_none() && self.taken.is_none()
    }

    /// Returns the time of the next time-based snapshot of a single-node cluster.
    fn lone_deadline(&self) -> Option<Mono> {
        if !self.is_idle() {
            return None;
        }
        let changed = self.changed?;
        let after = changed.plus(self.policy.lone_after);
        Some(self.begun.map_or(after, |begun| after.max(begun.plus(self.policy.lone_every))))
    }
}
