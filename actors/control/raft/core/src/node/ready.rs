//! Processes a raft-rs `Ready`: persist, then send dependent messages, then apply.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use raft::Ready;
use raft::eraftpb::{Entry, EntryType, Message};

use super::{InFlight, RaftCore};
use crate::batch::{Batch, SnapshotFile, Trim};
use crate::coalesce::coalesce;
use crate::convert::{decode_change_v1, decode_change_v2, members_from_pb};
use crate::durable::{Members, Position, SnapshotMeta};
use crate::effect::{Committed, Effect, Payload, Rejection, Role};
use crate::error::Error;
use crate::injected_bugs::{self, InjectedBug};
use crate::storage::size_of_entry;

/// The time without a batch after which a new commit index gets a write of its own.
const SAVE_COMMIT_AFTER: Duration = Duration::from_secs(2);

impl RaftCore {
    pub(super) fn begin_ready(&mut self, out: &mut Vec<Effect>) {
        let mut ready = self.node.ready();
        let leads = self.status.role == Role::Leader;
        // A leader may replicate in parallel with its own write. Its first `Ready` is excluded,
        // because it may still hold votes or acknowledgements, which must wait for the disk.
        if mem::replace(&mut self.led_last_ready, leads) {
            self.send(ready.take_messages(), out);
        }
        if ready.must_sync() || self.is_write_due() {
            let batch = Arc::new(self.batch(Some(&ready)));
            if self.has_bug(InjectedBug::PersistedMessagesEarly) {
                self.send(ready.take_persisted_messages(), out);
            }
            out.push(Effect::Persist(batch.clone()));
            if self.has_bug(InjectedBug::AckBeforeFsync) {
                self.finish(InFlight { batch: batch.clone(), ready: Some(ready) }, out);
                // `Persisted` writes the same batch into the mirror again, which changes nothing.
                self.in_flight = Some(InFlight { batch, ready: None });
                return;
            }
            self.in_flight = Some(InFlight { batch, ready: Some(ready) });
            return;
        }
        // At most the commit index changed. It is written with the next batch.
        let hard_state = self.node.raft.hard_state();
        let batch = Arc::new(Batch { hard_state, ..Batch::default() });
        self.finish(InFlight { batch, ready: Some(ready) }, out);
    }

    /// Returns true if something must be written without waiting for the next entry. After a restart,
    /// the leader that has committed a member list or a command may be gone.
    pub(super) fn is_write_due(&self) -> bool {
        // A sole voter commits its log again by itself.
        let has_unsaved_commit =
            self.node.raft.raft_log.committed > self.saved_commit && !self.is_sole_voter();
        let is_quiet = self.now.mono.since(self.persisted_at) >= SAVE_COMMIT_AFTER;
        self.snapshots.taken.is_some()
            || self.members_unsaved.is_some()
            || (has_unsaved_commit && is_quiet)
    }

    /// Collects all pending writes into one batch.
    pub(super) fn batch(&mut self, ready: Option<&Ready>) -> Batch {
        self.batches += 1;
        let mut batch = Batch {
            seq: self.batches,
            hard_state: self.node.raft.hard_state(),
            ..Batch::default()
        };
        self.saved_commit = batch.hard_state.commit;
        if let Some(index) = self.members_unsaved.take() {
            batch.members = Some((index, self.members.clone()));
        }
        if let Some(file) = self.snapshots.taken.take() {
            self.snapshots.record_size(&file);
            batch.trim = self.snapshots.trim(self.durable(), file.meta.at);
            batch.snapshot = Some(file);
        }
        let Some(ready) = ready else { return batch };
        batch.entries = ready.entries().clone();
        if !ready.snapshot().is_empty() {
            install(ready.snapshot(), &mut batch);
            if self.has_bug(InjectedBug::CommitNotRaisedWithSnapshot) {
                batch.hard_state.commit = self.durable().hard_state.commit;
            }
        }
        batch
    }

    pub(super) fn persisted(
        &mut self,
        seq: u64,
        result: Result<(), String>,
        out: &mut Vec<Effect>,
    ) {
        let Some(in_flight) = self.in_flight.take_if(|write| write.batch.seq == seq) else {
            return;
        };
        if let Err(error) = result {
            return self.halt(Error::StorageFailed(error), out);
        }
        self.persisted_at = self.now.mono;
        let has_snapshot = in_flight.batch.snapshot.is_some();
        self.finish(in_flight, out);
        if has_snapshot {
            self.resume_replication();
        }
    }

    /// Continues a `Ready` once its batch is durable or needs no write.
    fn finish(&mut self, in_flight: InFlight, out: &mut Vec<Effect>) {
        let InFlight { batch, ready } = in_flight;
        self.node.mut_store().apply(&batch);
        let Some(mut ready) = ready else { return };
        if let (Trim::Whole(at), Some(file)) = (batch.trim, &batch.snapshot) {
            self.restore(at, file, out);
        }
        let mut messages = ready.take_persisted_messages();
        messages.append(&mut ready.take_messages());
        self.confirm_reads(ready.take_read_states());
        let mut committed = ready.take_committed_entries();
        let mut light = self.node.advance_append(ready);
        messages.append(&mut light.take_messages());
        self.send(messages, out);
        committed.append(&mut light.take_committed_entries());
        self.apply(committed, out);
        if !self.is_halted {
            self.node.advance_apply();
            self.complete_reads(out);
        }
        self.sync_status(out);
    }

    pub(super) fn send(&self, messages: Vec<Message>, out: &mut Vec<Effect>) {
        if !messages.is_empty() {
            out.push(Effect::Send(coalesce(messages, self.config.limits.message_max)));
        }
    }

    fn restore(&mut self, at: Position, file: &SnapshotFile, out: &mut Vec<Effect>) {
        self.members = file.meta.members.clone();
        self.members_unsaved = None;
        self.applied = at;
        self.snapshots.reset();
        self.snapshots.record_size(file);
        let members = self.members.clone();
        let data = file.data.clone();
        out.push(Effect::Restore { at, members, data });
    }

    fn apply(&mut self, entries: Vec<Entry>, out: &mut Vec<Effect>) {
        let mut applied = Vec::new();
        for entry in entries {
            self.snapshots.count_applied(size_of_entry(&entry));
            self.applied = Position { index: entry.index, term: entry.term };
            let op = self.proposals.take(self.applied);
            let index = entry.index;
            let term = entry.term;
            if self.has_bug(InjectedBug::SkipEmptyConfEntry) && injected_bugs::looks_empty(&entry) {
                continue;
            }
            // Match on the type first, because an empty configuration change is valid.
            let payload = match entry.get_entry_type() {
                EntryType::EntryNormal if entry.data.is_empty() => {
                    // If this was our proposal, raft-rs replaced a concurrent membership change.
                    let why = Rejection::Membership;
                    out.extend(op.map(|op| Effect::Failed { op, why }));
                    continue;
                }
                EntryType::EntryNormal => {
                    if self.is_alone() {
                        self.snapshots.record_lone_change(self.now);
                    }
                    Payload::Command(entry.data)
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
                    match self.apply_members(&entry) {
                        Ok(members) => Payload::Members(members),
                        Err(reason) => {
                            push_apply(applied, out);
                            return self.halt(Error::MembershipChange { index, reason }, out);
                        }
                    }
                }
            };
            applied.push(Committed { index, term, op, payload });
        }
        push_apply(applied, out);
    }

    fn apply_members(&mut self, entry: &Entry) -> Result<Members, String> {
        let conf = if entry.get_entry_type() == EntryType::EntryConfChange {
            self.node.apply_conf_change(&decode_change_v1(&entry.data)?)
        } else {
            self.node.apply_conf_change(&decode_change_v2(&entry.data)?)
        };
        let conf = conf.map_err(|error| error.to_string())?;
        let members = members_from_pb(&conf).ok_or("a joint configuration")?;
        let is_newcomer = |id: &u64| !self.members.contains(*id);
        if members.voters.iter().chain(&members.learners).any(is_newcomer) {
            self.node.mut_store().require_snapshot_from(entry.index);
        }
        self.check_replayed(entry.index, &members)?;
        self.members = members.clone();
        self.step_down_without_vote();
        self.tracker.request_plan();
        // A replay must not overwrite a newer durable list.
        if entry.index > self.durable().members.0 {
            self.members_unsaved = Some(entry.index);
        }
        Ok(members)
    }

    /// Checks that replaying the log reproduces the durable member list.
    fn check_replayed(&self, index: u64, members: &Members) -> Result<(), String> {
        let (saved_index, saved) = &self.durable().members;
        if *saved_index == index && saved != members {
            return Err(format!("leads to {members:?}, but {saved:?} is durable"));
        }
        Ok(())
    }
}

/// Adds a snapshot from the leader to `batch`, replacing the whole log.
fn install(snapshot: &raft::eraftpb::Snapshot, batch: &mut Batch) {
    let metadata = snapshot.get_metadata();
    let at = Position { index: metadata.index, term: metadata.term };
    // `validate_message` has already rejected invalid lists.
    let members = members_from_pb(metadata.get_conf_state()).unwrap_or_default();
    batch.trim = Trim::Whole(at);
    batch.members = Some((at.index, members.clone()));
    let data = Arc::new(snapshot.data.clone());
    batch.snapshot = Some(SnapshotFile { meta: SnapshotMeta { at, members }, data });
}

fn push_apply(entries: Vec<Committed>, out: &mut Vec<Effect>) {
    if !entries.is_empty() {
        out.push(Effect::Apply(entries));
    }
}
