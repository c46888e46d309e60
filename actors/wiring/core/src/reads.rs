//! Linearizable reads, and catching up after startup.
//!
//! Both get a read index from the leader and wait until it is applied locally.

use crate::router::{EffectRouter, deliver};
use crate::step::{CallId, Delivery, Io, Step};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_liveness_core::Heartbeat;
use jaco_model::{Fault, NodeId};
use std::time::Duration;

/// The requester of a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// An API request or a peer's call.
    Call(CallId),
    /// The catch-up after startup.
    CatchUp,
    /// The runtime, which renews the node's lease.
    Lease(OpId),
    /// The entry core, which must not act on an old state.
    Entry(OpId),
}

impl Reader {
    fn reply(self, result: Result<u64, Fault>) -> Option<Step> {
        match self {
            Reader::Call(call) => Some(Step::Io(Io::ReplyToRead { call_id: call, result })),
            Reader::Lease(op) => {
                let input =
                    jaco_runtime_core::Input::LeaseRenewed { op, is_current: result.is_ok() };
                Some(deliver(Delivery::Runtime(input)))
            }
            Reader::Entry(op) => {
                let input =
                    jaco_entry_core::Input::StateConfirmed { op, is_current: result.is_ok() };
                Some(deliver(Delivery::Entry(input)))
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
    Requesting {
        in_flight: bool,
        /// Time of the next retry, or of giving up on a leader.
        at: Mono,
    },
    /// The state has all writes that were acknowledged before startup.
    Done,
}

/// Delay before a failed catch-up request is retried.
const CATCH_UP_RETRY: Duration = Duration::from_millis(200);

/// Time to wait for a leader at startup. Afterwards the local state is published as possibly stale:
/// its containers are started, but unknown ones are not removed.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(30);

/// Notifies the cores that remove unknown resources that the state is, or is no longer, possibly
/// stale.
fn notify_stale(is_stale: bool) -> [Step; 2] {
    [
        deliver(Delivery::Runtime(jaco_runtime_core::Input::StateMayBeStale(is_stale))),
        deliver(Delivery::Netmesh(jaco_netmesh_core::Input::StateMayBeStale(is_stale))),
    ]
}

impl EffectRouter {
    /// Starts a linearizable read for the API. It completes with `Io::ReplyToRead`.
    pub fn read(&mut self, now: Now, call: CallId) -> Vec<Step> {
        self.request_read_index(now, Reader::Call(call))
    }

    /// Handles a follower's request for a read index.
    pub fn read_forwarded(&mut self, call: CallId) -> Vec<Step> {
        if self.leads {
            return self.request_local_read_index(Reader::Call(call));
        }
        let result = Err(self.no_leader());
        vec![Step::Io(Io::ReplyToRead { call_id: call, result })]
    }

    /// Handles the leader's reply to a read index request.
    pub fn read_index_received(
        &mut self,
        now: Now,
        op: OpId,
        result: Result<u64, Fault>,
    ) -> Vec<Step> {
        match result {
            Ok(index) => self.read_ready(op, index),
            Err(fault) => self.read_failed(now, op, fault),
        }
    }

    pub(crate) fn request_read_index(&mut self, now: Now, reader: Reader) -> Vec<Step> {
        if self.has_yielded {
            return self.reject_read(now, reader, self.no_leader());
        }
        if self.leads {
            return self.request_local_read_index(reader);
        }
        let Some(to) = self.remote_leader() else {
            let fault = self.leaderless(now);
            return self.reject_read(now, reader, fault);
        };
        let op = self.ops.next_id();
        self.reads.insert(op, reader);
        vec![Step::Io(Io::RequestReadIndex { op, to })]
    }

    fn request_local_read_index(&mut self, reader: Reader) -> Vec<Step> {
        let op = self.ops.next_id();
        self.reads.insert(op, reader);
        vec![deliver(Delivery::Raft(jaco_raft_core::Input::ReadIndex { op }))]
    }

    /// Completes a read that the local raft core confirmed. Uses the state's applied index instead
    /// of raft's, because raft's may be that of an empty entry, which no follower's state reaches.
    pub(crate) fn read_confirmed(&mut self, op: OpId) -> Vec<Step> {
        self.read_ready(op, self.state.applied_index)
    }

    /// Holds a read until `index` is applied.
    fn read_ready(&mut self, op: OpId, index: u64) -> Vec<Step> {
        match self.reads.remove(&op) {
            Some(Reader::CatchUp) => self.catch_up_until(index),
            Some(reader) => {
                self.held_reads.entry(index).or_default().push(reader);
                self.release_reads()
            }
            None => Vec::new(),
        }
    }

    pub(crate) fn read_failed(&mut self, now: Now, op: OpId, fault: Fault) -> Vec<Step> {
        match self.reads.remove(&op) {
            Some(reader) => self.reject_read(now, reader, fault),
            None => Vec::new(),
        }
    }

    fn reject_read(&mut self, now: Now, reader: Reader, fault: Fault) -> Vec<Step> {
        if let (Reader::CatchUp, CatchUp::Requesting { in_flight, at }) =
            (reader, &mut self.catch_up)
        {
            *in_flight = false;
            *at = now.mono.plus(CATCH_UP_RETRY);
        }
        reader.reply(Err(fault)).into_iter().collect()
    }

    /// Requests the read index for the catch-up, if it is needed and a leader is known.
    pub(crate) fn request_catch_up(&mut self, now: Now) -> Vec<Step> {
        let CatchUp::Requesting { in_flight: false, .. } = self.catch_up else { return Vec::new() };
        if self.leader.is_none() {
            return Vec::new();
        }
        self.catch_up = CatchUp::Requesting { in_flight: true, at: now.mono.plus(LEADER_WAIT) };
        self.request_read_index(now, Reader::CatchUp)
    }

    /// Returns the time of the next [`Self::wake`].
    pub fn deadline(&self) -> Option<Mono> {
        let ask_at = match self.catch_up {
            CatchUp::Requesting { at, .. } => Some(at),
            CatchUp::Until(_) | CatchUp::Done => None,
        };
        ask_at.into_iter().chain(self.clock_deadline()).chain(self.raise_deadline()).min()
    }

    /// Call once [`Self::deadline`] has passed.
    pub fn wake(&mut self, now: Now) -> Vec<Step> {
        let mut steps = self.correct_clock(now);
        steps.extend(self.retry_catch_up(now));
        steps.extend(self.raise_to_floor(now));
        steps
    }

    fn retry_catch_up(&mut self, now: Now) -> Vec<Step> {
        let CatchUp::Requesting { at, .. } = self.catch_up else { return Vec::new() };
        if now.mono < at {
            return Vec::new();
        }
        self.catch_up = CatchUp::Requesting { in_flight: false, at: now.mono.plus(CATCH_UP_RETRY) };
        let waited = self.leader.is_none() && now.mono.since(self.started) >= LEADER_WAIT;
        // A joining node has no local state to fall back on.
        if waited && self.state.cluster.is_some() && !self.is_stale {
            return self.publish_as_stale();
        }
        self.request_catch_up(now)
    }

    /// Ends the wait for a leader if commits depend on this node and on a peer that reaches no
    /// majority. Their server's lease would end before [`LEADER_WAIT`] (ADR 0102).
    pub(crate) fn resume_sync_without_leader(
        &mut self,
        peer: &NodeId,
        heartbeat: &Heartbeat,
    ) -> Vec<Step> {
        if self.has_caught_up() || self.leader.is_some() || !self.shares_sync_record(peer) {
            return Vec::new();
        }
        let voters = Vec::from_iter(self.state.nodes.values().filter(|node| node.voter));
        // The peer may still suspect this node, which has just started.
        let is_reached =
            |node: &NodeId| *node == self.me.node || !heartbeat.suspects.contains(node);
        let n_reached = voters.iter().filter(|voter| is_reached(&voter.id)).count();
        if 2 * n_reached > voters.len() {
            return Vec::new();
        }
        self.publish_as_stale()
    }

    /// Returns true if this node and `peer` have the primary and the standby of a group with a record.
    fn shares_sync_record(&self, peer: &NodeId) -> bool {
        self.state.placed_standbys().any(|(standby, place)| {
            let nodes = [&place.source, &place.node];
            standby.sync.record.is_some() && nodes.contains(&peer) && nodes.contains(&&self.me.node)
        })
    }

    fn publish_as_stale(&mut self) -> Vec<Step> {
        self.is_stale = true;
        let mut steps = Vec::from(notify_stale(true));
        steps.extend(self.publish_all());
        steps
    }

    fn catch_up_until(&mut self, index: u64) -> Vec<Step> {
        self.catch_up = CatchUp::Until(index);
        self.try_finish_catch_up()
    }

    /// Completes the catch-up and publishes the state, if the target index is applied.
    pub(crate) fn try_finish_catch_up(&mut self) -> Vec<Step> {
        match self.catch_up {
            CatchUp::Until(index) if self.state.applied_index >= index => {
                self.catch_up = CatchUp::Done;
                let was_stale = std::mem::take(&mut self.is_stale);
                let mut steps = Vec::new();
                if was_stale {
                    steps.extend(notify_stale(false));
                }
                steps.extend(self.publish_all());
                steps
            }
            CatchUp::Until(_) | CatchUp::Requesting { .. } | CatchUp::Done => Vec::new(),
        }
    }

    /// Replies to the reads whose index has been applied.
    pub(crate) fn release_reads(&mut self) -> Vec<Step> {
        let later = self.held_reads.split_off(&self.state.applied_index.saturating_add(1));
        let due = std::mem::replace(&mut self.held_reads, later);
        due.into_iter()
            .flat_map(|(index, readers)| readers.into_iter().map(move |reader| (index, reader)))
            .filter_map(|(index, reader)| reader.reply(Ok(index)))
            .collect()
    }

    /// Returns the leader, unless it is this node or unknown.
    pub(crate) fn remote_leader(&self) -> Option<NodeId> {
        let id = self.leader.filter(|id| *id != self.me.raft_id)?;
        self.node_of(id).cloned()
    }
}
