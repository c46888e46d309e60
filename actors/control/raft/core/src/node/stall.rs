//! Keeps the leader in place while a slow disk write pauses the raft node.
//!
//! On each tick that the node misses, a leader sends raft heartbeats and a voter sends its leader a
//! heartbeat response. These keepalives bypass raft-rs and carry only a durable term. Without an
//! index or a read context, they can neither commit an entry nor confirm a read.
//!
//! Missed ticks use up a budget, and timely ticks refill it. A limit per write would keep a leader
//! whose every write takes seconds, although that leader serves almost nothing.

use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::RaftCore;
use crate::effect::{Effect, Role};
use crate::election_timeout::ELECTION_TICKS;

/// Longest time from a leader's disk hanging to the election. A stalled leader renews no leases,
/// and its successor must do so before they expire after 10 s.
const ELECTION_WITHIN: Duration = Duration::from_secs(6);

impl RaftCore {
    /// Marks a tick as due. Sends keepalives if the previous tick still waits for the disk.
    pub(super) fn queue_tick(&mut self, out: &mut Vec<Effect>) {
        let tick = self.config.tick;
        if !self.tick_due {
            self.tick_due = true;
            self.stalled_for = self.stalled_for.saturating_sub(tick);
        } else if self.stalled_for < self.stall_budget() {
            self.stalled_for += tick;
            self.send(self.keepalives(), out);
        }
    }

    /// Leaves time for the longest election timeout, which starts at the last keepalive.
    fn stall_budget(&self) -> Duration {
        let ticks = u32::try_from(2 * ELECTION_TICKS).unwrap_or(u32::MAX);
        ELECTION_WITHIN.saturating_sub(self.config.tick.saturating_mul(ticks))
    }

    fn keepalives(&self) -> Vec<Message> {
        let from = self.config.raft_id;
        let term = self.status.term;
        let voters = &self.members.voters;
        // A learner is part of no quorum, and must not appear fit for promotion while it stalls.
        if term != self.durable().hard_state.term || !voters.contains(&from) {
            return Vec::new();
        }
        let (kind, peers) = if self.status.role == Role::Leader {
            (MessageType::MsgHeartbeat, [voters.as_slice(), &self.members.learners].concat())
        } else {
            (MessageType::MsgHeartbeatResponse, Vec::from_iter(self.status.leader))
        };
        let message = |&to| Message { msg_type: kind as i32, from, to, term, ..Message::default() };
        peers.iter().filter(|to| **to != from).map(message).collect()
    }
}
