//! Passes inputs to raft-rs, after rejecting those that it would forward, drop or panic on.

use std::sync::Arc;

use jaco_kit_core::OpId;
use raft::eraftpb::Message;
use raft::{SnapshotStatus, StateRole};

use super::RaftCore;
use crate::batch::SnapshotFile;
use crate::durable::Position;
use crate::effect::{Effect, Rejection};
use crate::error::Error;
use crate::input::{Input, MemberChange};
use crate::validate_message;

impl RaftCore {
    /// Feeds one input to the raft node.
    pub(super) fn handle_input(&mut self, input: Input, out: &mut Vec<Effect>) {
        match input {
            Input::Propose { op, data } => self.propose(op, data, out),
            Input::ChangeMembers { op, change } => self.change_members(op, change, out),
            Input::PeerMessage(message) => self.handle_message(*message, out),
            Input::PeerUnreachable { peer } => self.node.report_unreachable(peer),
            Input::PeerConnected => self.resume_replication(),
            Input::SnapshotReported { peer, installed } => {
                let status =
                    if installed { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.node.report_snapshot(peer, status);
                self.node.mut_store().set_snapshot_data(None);
            }
            Input::SnapshotTaken { at, data } => self.snapshot_taken(at, data),
            Input::SnapshotFailed { at } => {
                if self.snapshots.end(at).is_some() {
                    self.snapshots.retry();
                }
            }
            Input::SnapshotLoaded { at, data } => self.snapshot_loaded(at, data),
            Input::Roster(roster) => self.tracker.set_roster(self.now.mono, roster),
            Input::ReadIndex { op } => self.read_index(op, out),
            Input::TransferLeadership => self.transfer_leadership(),
            Input::AllowCampaign => self.allow_campaign(),
            // Never queued: `step_all` handles it directly, because the queue waits for it.
            Input::Persisted { .. } => {}
        }
    }

    fn propose(&mut self, op: OpId, data: Vec<u8>, out: &mut Vec<Effect>) {
        let rejection = if data.is_empty() || data.len() > self.config.limits.command_max {
            Rejection::Size
        } else if self.node.raft.state != StateRole::Leader {
            // raft-rs would forward the proposal without reporting its outcome.
            Rejection::NotLeader { leader: self.status.leader }
        } else if self.node.raft.lead_transferee.is_some() {
            // A leadership transfer is in progress.
            Rejection::NotLeader { leader: None }
        } else if self.node.propose(Vec::new(), data).is_ok() {
            return self.track(op);
        } else {
            Rejection::Overloaded
        };
        out.push(Effect::Failed { op, why: rejection });
    }

    fn change_members(&mut self, op: OpId, change: MemberChange, out: &mut Vec<Effect>) {
        let rejection = if self.node.raft.state != StateRole::Leader {
            Rejection::NotLeader { leader: self.status.leader }
        } else if !self.is_safe_change(change) {
            Rejection::Membership
        } else if self.propose_members(change) {
            return self.track(op);
        } else {
            Rejection::Overloaded
        };
        out.push(Effect::Failed { op, why: rejection });
    }

    /// Associates `op` with the entry that was just appended.
    fn track(&mut self, op: OpId) {
        let at =
            Position { index: self.node.raft.raft_log.last_index(), term: self.node.raft.term };
        self.proposals.insert(at, op);
    }

    fn handle_message(&mut self, message: Message, out: &mut Vec<Effect>) {
        let from = message.from;
        if let Err(what) = validate_message::check(&message, &self.node.raft) {
            out.push(Effect::PeerViolation { from, what });
            return;
        }
        if let Some(acknowledged) = validate_message::detect_rollback(&message, &self.node.raft) {
            let last = self.node.raft.raft_log.last_index();
            return self.halt(Error::LogRolledBack { last, acknowledged }, out);
        }
        if self.node.raft.state == StateRole::Leader && self.node.raft.prs().get(from).is_some() {
            self.tracker.record_contact(self.now.mono, from);
        }
        // The only remaining error is a response from a removed member.
        drop(self.node.step(message));
        self.finish_redundant_snapshot(from);
    }

    /// Resumes replication after a redundant snapshot. A delayed rejection can make raft-rs send a
    /// snapshot to an up-to-date member, and then ignore its acknowledgement as stale.
    fn finish_redundant_snapshot(&mut self, peer: u64) {
        let progress = self.node.raft.prs().get(peer);
        if progress.is_some_and(|progress| progress.is_snapshot_caught_up()) {
            self.node.report_snapshot(peer, SnapshotStatus::Finish);
        }
    }

    fn snapshot_taken(&mut self, at: Position, data: Arc<Vec<u8>>) {
        if let Some(meta) = self.snapshots.end(at) {
            self.snapshots.taken = Some(SnapshotFile { meta, data });
        }
    }

    fn snapshot_loaded(&mut self, at: Position, data: Option<Arc<Vec<u8>>>) {
        if self.snapshots.loading.take_if(|loading| *loading == at).is_none() {
            return;
        }
        // A failed read is repeated only after the next tick.
        if data.is_some() {
            self.resume_replication();
        }
        let is_newest = self.durable().snapshot.at == at;
        self.node.mut_store().set_snapshot_data(if is_newest { data } else { None });
    }
}
