//! Read-only accessors of the raft core.

use std::fmt;

use raft::{RawNode, StateRole};

use super::RaftCore;
use crate::durable::{DurableLog, Members, Position};
use crate::effect::{Role, Status};
use crate::injected_bugs::InjectedBug;
use crate::storage::Log;

impl RaftCore {
    /// Role, term and leader as last reported.
    pub fn status(&self) -> Status {
        self.status
    }

    /// The member list as of the last applied entry.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The last applied entry.
    pub fn applied(&self) -> Position {
        self.applied
    }

    /// The last entry that this member knows to be committed.
    pub fn commit_index(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// The in-memory mirror of the durable state.
    pub fn durable(&self) -> &DurableLog {
        self.node.raft.raft_log.store().durable()
    }

    pub(super) fn has_bug(&self, bug: InjectedBug) -> bool {
        cfg!(feature = "injected-bugs") && self.config.injected_bug == Some(bug)
    }
}

impl fmt::Debug for RaftCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftCore")
            .field("raft_id", &self.config.raft_id)
            .field("status", &self.status)
            .field("members", &self.members)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

pub(super) fn status_of(node: &RawNode<Log>) -> Status {
    let role = match node.raft.state {
        StateRole::Follower => Role::Follower,
        StateRole::PreCandidate => Role::PreCandidate,
        StateRole::Candidate => Role::Candidate,
        StateRole::Leader => Role::Leader,
    };
    Status { role, term: node.raft.term, leader: leader_of(node) }
}

/// raft-rs forgets a silent leader only by campaigning, which a learner never does. So a learner
/// has no leader from the moment at which a voter would campaign.
fn leader_of(node: &RawNode<Log>) -> Option<u64> {
    let raft = &node.raft;
    let is_learner = raft.state == StateRole::Follower && !raft.promotable();
    if raft.leader_id == raft::INVALID_ID || (is_learner && raft.pass_election_timeout()) {
        return None;
    }
    Some(raft.leader_id)
}
