//! Linearizable reads, and catching up after startup.
//!
//! Both get a read index from the leader and wait until it is applied locally.

use crate::member::{Member, deliver};
use crate::step::{Delivery, Io, Step, Ticket};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::{Fault, NodeId};
use std::time::Duration;

/// The requester of a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// An API request or a peer's call.
    Call(Ticket),
    /// The catch-up after startup.
    CatchUp,
    /// The runtime, which renews the node's lease.
    Lease(OpId),
}

impl Reader {
    fn answer(self, result: Result<u64, Fault>) -> Option<Step> {
        match self {
            Reader::Call(ticket) => Some(Step::Io(Io::AnswerRead { ticket, result })),
            Reader::Lease(op) => {
                let input =
                    jaco_runtime_core::Input::LeaseRenewed { op, is_current: result.is_ok() };
                Some(deliver(Delivery::Runtime(input)))
            }
            Reader::CatchUp => None,
        }
    }
}

/// Progress of the catch-up after startup, during which the state is not published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// Waiting until this index is applied.
    Until(u64),
    /// Waiting for a read index from the leader.
    Asking {
        asked: bool,
        /// Time of the next retry, or of giving up on a leader.
        at: Mono,
    },
    /// The state has all writes that were acknowledged before startup.
    Done,
}

/// Delay before a failed catch-up request is retried.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// Time to wait for a leader at startup. Afterwards the local state is published as possibly stale:
/// its containers are started, but unknown ones are not removed.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(30);

/// Notifies the cores that remove unknown resources that the state is, or is no longer, possibly
/// stale.
fn doubted(is_doubted: bool) -> [Step; 2] {
    [
        deliver(Delivery::Runtime(jaco_runtime_core::Input::Doubted(is_doubted))),
        deliver(Delivery::Netmesh(jaco_netmesh_core::Input::Doubted(is_doubted))),
    ]
}

impl Member {
    /// Starts a linearizable read for the API. It completes with `Io::ReplyToRead`.
    pub fn read(&mut self, now: Now, ticket: Ticket) -> Vec<Step> {
        self.ask(now, Reader::Call(ticket))
    }

    /// Handles a follower's request for a read index.
    pub fn read_forwarded(&mut self, ticket: Ticket) -> Vec<Step> {
        if self.leads {
            return self.ask_raft(Reader::Call(ticket));
        }
        let result = Err(self.no_leader());
        vec![Step::Io(Io::AnswerRead { ticket, result })]
    }

    /// Handles the leader's reply to a read index request.
    //~ read_index_received
    pub fn read_answered(&mut self, now: Now, op: OpId, result: Result<u64, Fault>) -> Vec<Step> {
        match result {
            Ok(index) => self.read_ready(op, index),
            Err(fault) => self.read_failed(now, op, fault),
        }
    }

    pub(crate) fn ask(&mut self, now: Now, reader: Reader) -> Vec<Step> {
        if self.leads {
            return self.ask_raft(reader);
        }
        let Some(to) = self.leader_elsewhere() else {
            let fault = self.leaderless(now);
            return self.read_refused(now, reader, fault);
        };
        let op = self.ops.next_id();
        self.reads.insert(op, reader);
        vec![Step::Io(Io::AskRead { op, to })]
    }

    fn ask_raft(&mut self, reader: Reader) -> Vec<Step> {
        let op = self.ops.next_id();
        self.reads.insert(op, reader);
        vec![deliver(Delivery::Raft(jaco_raft_core::Input::ReadIndex { op }))]
    }

    /// Completes a read that the local raft core confirmed. Uses the state's applied index instead
    /// of raft's, because raft's may be that of an empty entry, which no follower's state reaches.
    pub(crate) fn read_led(&mut self, op: OpId) -> Vec<Step> {
        self.read_ready(op, self.state.applied_index)
    }

    /// Holds a read until `index` is applied.
    fn read_ready(&mut self, op: OpId, index: u64) -> Vec<Step> {
        match self.reads.remove(&op) {
            Some(Reader::CatchUp) => self.catch_up_until(index),
            Some(reader) => {
                self.late_reads.entry(index).or_default().push(reader);
                self.settle_reads()
            }
            None => Vec::new(),
        }
    }

    pub(crate) fn read_failed(&mut self, now: Now, op: OpId, fault: Fault) -> Vec<Step> {
        match self.reads.remove(&op) {
            Some(reader) => self.read_refused(now, reader, fault),
            None => Vec::new(),
        }
    }

    fn read_refused(&mut self, now: Now, reader: Reader, fault: Fault) -> Vec<Step> {
        if let (Reader::CatchUp, CatchUp::Asking { asked, at }) = (reader, &mut self.catch_up) {
            (*asked, *at) = (false, now.mono.plus(ASK_AGAIN));
        }
        reader.answer(Err(fault)).into_iter().collect()
    }

    /// Requests the read index for the catch-up, if it is needed and a leader is known.
    pub(crate) fn ask_to_catch_up(&mut self, now: Now) -> Vec<Step> {
        let CatchUp::Asking { asked: false, .. } = self.catch_up else { return Vec::new() };
        if self.leader.is_none() {
            return Vec::new();
        }
        self.catch_up = CatchUp::Asking { asked: true, at: now.mono.plus(LEADER_WAIT) };
        self.ask(now, Reader::CatchUp)
    }

    /// Returns the time of the next [`Self::wake`].
    pub fn deadline(&self) -> Option<Mono> {
        let ask_at = match self.catch_up {
            CatchUp::Asking { at, .. } => Some(at),
            CatchUp::Until(_) | CatchUp::Done => None,
        };
        ask_at.into_iter().chain(self.clock_deadline()).min()
    }

    /// Call once [`Self::deadline`] has passed.
    pub fn wake(&mut self, now: Now) -> Vec<Step> {
        let mut steps = self.keep_time(now);
        steps.extend(self.go_on_asking(now));
        steps
    }

    fn go_on_asking(&mut self, now: Now) -> Vec<Step> {
        let CatchUp::Asking { at, .. } = self.catch_up else { return Vec::new() };
        if now.mono < at {
            return Vec::new();
        }
        self.catch_up = CatchUp::Asking { asked: false, at: now.mono.plus(ASK_AGAIN) };
        let waited = self.leader.is_none() && now.mono.since(self.started) >= LEADER_WAIT;
        // A joining node has no local state to fall back on.
        if waited && self.state.cluster.is_some() && !self.is_doubted {
            self.is_doubted = true;
            let mut steps = Vec::from(doubted(true));
            steps.extend(self.show());
            return steps;
        }
        self.ask_to_catch_up(now)
    }

    fn catch_up_until(&mut self, index: u64) -> Vec<Step> {
        self.catch_up = CatchUp::Until(index);
        self.settle_catch_up()
    }

    /// Completes the catch-up and publishes the state, if the target index is applied.
    pub(crate) fn settle_catch_up(&mut self) -> Vec<Step> {
        match self.catch_up {
            CatchUp::Until(index) if self.state.applied_index >= index => {
                self.catch_up = CatchUp::Done;
                let was_doubted = std::mem::take(&mut self.is_doubted);
                let mut steps: Vec<Step> =
                    was_doubted.then(|| doubted(false)).into_iter().flatten().collect();
                steps.extend(self.show());
                steps
            }
            CatchUp::Until(_) | CatchUp::Asking { .. } | CatchUp::Done => Vec::new(),
        }
    }

    /// Replies to the reads whose index has been applied.
    pub(crate) fn settle_reads(&mut self) -> Vec<Step> {
        let later = self.late_reads.split_off(&self.state.applied_index.saturating_add(1));
        let due = std::mem::replace(&mut self.late_reads, later);
        due.into_iter()
            .flat_map(|(index, readers)| readers.into_iter().map(move |reader| (index, reader)))
            .filter_map(|(index, reader)| reader.answer(Ok(index)))
            .collect()
    }

    /// Returns the leader, unless it is this node or unknown.
    pub(crate) fn leader_elsewhere(&self) -> Option<NodeId> {
        let id = self.leader.filter(|id| *id != self.me.raft_id)?;
        self.node_of(id).cloned()
    }
}
