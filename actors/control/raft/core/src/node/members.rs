//! Executes the membership planner's steps on the leader.

use std::collections::BTreeMap;

use raft::{ProgressState, StateRole};

use super::RaftCore;
use crate::convert::change_to_pb;
use crate::input::MemberChange;
use crate::membership::tracker::PeerProgress;
use crate::membership::{Plan, plan, successor};

/// A member counts as caught up within this many entries of the commit index.
const LAG_MAX: u64 = 64;

impl RaftCore {
    /// Runs the planner if it is due and no change is pending. Applying a change requests the next
    /// run.
    pub(super) fn reconcile_members(&mut self) {
        let leads = self.node.raft.state == StateRole::Leader;
        if !leads || !self.tracker.is_due() || self.node.raft.has_pending_conf() {
            return;
        }
        let now = self.now.mono;
        let may_act = self.tracker.begin_plan(now);
        let peer_progress = self.peer_progress();
        self.tracker.sample(now, &peer_progress);
        let view = self.tracker.view(now, self.config.raft_id, &self.members, &peer_progress);
        match plan(&view) {
            Plan::Settled => self.tracker.settle(),
            Plan::Change(change) if may_act || view.adds_joiner(change) => {
                if !self.propose_members(change) {
                    self.tracker.retry_later(now);
                }
            }
            Plan::TransferLeadership(to) if may_act => {
                self.node.transfer_leader(to);
                self.tracker.record_transfer(now);
            }
            Plan::Wait | Plan::Change(_) | Plan::TransferLeadership(_) => {
                self.tracker.retry_later(now)
            }
        }
    }

    /// Samples replication progress on each tick while the membership is unsettled.
    pub(super) fn sample_members(&mut self) {
        if self.node.raft.state == StateRole::Leader && self.tracker.is_unsettled() {
            let peer_progress = self.peer_progress();
            self.tracker.sample(self.now.mono, &peer_progress);
        }
    }

    /// Transfers leadership to the most up-to-date voter, if there is one.
    pub(super) fn transfer_leadership(&mut self) {
        if self.node.raft.state != StateRole::Leader {
            return;
        }
        let peer_progress = self.peer_progress();
        let now = self.now.mono;
        let view = self.tracker.view(now, self.config.raft_id, &self.members, &peer_progress);
        if let Some(to) = successor(&view) {
            self.node.transfer_leader(to);
            self.tracker.record_transfer(now);
        }
    }

    /// Proposes a membership change. Returns false if it was rejected.
    pub(super) fn propose_members(&mut self, change: MemberChange) -> bool {
        self.is_safe_change(change)
            && self.node.propose_conf_change(Vec::new(), change_to_pb(change)).is_ok()
    }

    /// Returns true if the change is safe to propose. raft-rs replaces a second pending change by
    /// an empty entry, and panics if the leader or the last voter loses its vote.
    pub(super) fn is_safe_change(&self, change: MemberChange) -> bool {
        let takes_vote = match change {
            MemberChange::AddVoter(_) => false,
            MemberChange::AddLearner(id) | MemberChange::Remove(id) => {
                self.members.voters == [id] || id == self.config.raft_id
            }
        };
        change.raft_id() != 0 && !self.node.raft.has_pending_conf() && !takes_vote
    }

    /// Steps down if this leader applied its own demotion, proposed by an earlier leader. raft-rs
    /// would keep leading and panic at the next commit.
    pub(super) fn step_down_without_vote(&mut self) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Returns the progress of all members except this leader.
    pub(super) fn peer_progress(&self) -> BTreeMap<u64, PeerProgress> {
        let log = &self.node.raft.raft_log;
        let last = log.last_index();
        let of = |id: &u64| {
            let progress = self.node.raft.prs().get(*id)?;
            // raft-rs leaves a member in `Probe` while there is nothing to send.
            let is_replicating = match progress.state {
                ProgressState::Replicate => true,
                ProgressState::Probe => progress.matched == last,
                ProgressState::Snapshot => false,
            };
            let is_caught_up = is_replicating && progress.matched + LAG_MAX >= log.committed;
            Some((*id, PeerProgress { matched: progress.matched, is_caught_up }))
        };
        let all = self.members.voters.iter().chain(&self.members.learners);
        all.filter(|id| **id != self.config.raft_id).filter_map(of).collect()
    }
}
