//! Linearizable reads by ReadIndex: a quorum confirms leadership, then the reply waits until the
//! index is applied.

use jaco_kit_core::OpId;
use raft::{ReadState, StateRole};

use super::RaftCore;
use crate::effect::{Effect, Rejection};
use crate::injected_bugs::InjectedBug;

impl RaftCore {
    pub(super) fn read_index(&mut self, op: OpId, out: &mut Vec<Effect>) {
        let why = if self.node.raft.state != StateRole::Leader {
            Rejection::NotLeader { leader: self.status.leader }
        } else if self.reads.len() >= self.config.limits.queue_len_max {
            Rejection::Overloaded
        } else {
            return self.reads.insert(self.now.mono, op);
        };
        out.push(Effect::Failed { op, why });
    }

    /// Submits queued reads to raft-rs. It drops ReadIndex requests until the leader has committed
    /// an entry of its own term, so reads stay queued until then.
    pub(super) fn submit_reads(&mut self) {
        if self.has_bug(InjectedBug::LeaseReads) && self.node.raft.in_lease() {
            let committed = self.node.raft.raft_log.committed;
            for context in self.reads.start_requests(self.node.raft.term) {
                self.reads.confirm(&context, committed);
            }
            return;
        }
        let raft = &self.node.raft;
        if raft.state == StateRole::Leader && raft.commit_to_current_term() {
            for context in self.reads.start_requests(raft.term) {
                self.node.read_index(context);
            }
        }
    }

    pub(super) fn confirm_reads(&mut self, states: Vec<ReadState>) {
        for ReadState { index, request_ctx } in states {
            self.reads.confirm(&request_ctx, index);
        }
    }

    /// Completes the reads whose index is applied by the effects emitted so far.
    pub(super) fn complete_reads(&mut self, out: &mut Vec<Effect>) {
        let completed = self.reads.take_completed(self.applied.index);
        out.extend(completed.into_iter().map(|(op, index)| Effect::ReadReady { op, index }));
    }

    /// Fails the reads that have timed out.
    pub(super) fn expire_reads(&mut self, out: &mut Vec<Effect>) {
        let why = Rejection::Unknown;
        out.extend(
            self.reads.expire(self.now.mono).into_iter().map(|op| Effect::Failed { op, why }),
        );
    }
}
