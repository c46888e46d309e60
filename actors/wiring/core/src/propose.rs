//! Proposes commands, locally or by forwarding to the leader, and delivers their results.

use crate::authorize;
use crate::router::{EffectRouter, deliver};
use crate::step::{CallId, Delivery, Io, ProposalResult, Step};
use jaco_codec::entry::{decode, encode_at};
use jaco_kit_core::{Now, OpId};
use jaco_model::command::{Command, Envelope};
use jaco_model::{ErrorCode, Fault, Identity, NodeId, RequestId, WallMs};
use jaco_queries::quorum_lost;
use jaco_raft_core::Rejection;

/// The recipient of a proposal's result.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// An operation of a core, and the function that turns its result into an input.
    Core(OpId, fn(OpId, Result<(), Fault>) -> Delivery),
    /// A node removal step; after a failure it is retried on the next state change.
    Forget(NodeId),
    /// A `SetClockBack` command.
    Clock,
    /// A `SetDefects` command; after a failure the next judgement repeats it.
    Defects(NodeId),
    /// A `SetPaths` command, which is repeated likewise.
    Paths,
    /// An audit log entry. The result is ignored, because the event is also in the daemon's log.
    Audit,
    /// A command that its core repeats until the state shows it.
    Repeated,
    /// An API request or a peer's call.
    Call(CallId),
}

impl EffectRouter {
    /// Proposes a command from the API.
    pub fn submit(&mut self, now: Now, call: CallId, envelope: &Envelope) -> Vec<Step> {
        self.propose(now, Origin::Call(call), envelope)
    }

    /// Proposes a command that a follower forwarded.
    pub fn forwarded(&mut self, now: Now, from: &NodeId, call: CallId, data: &[u8]) -> Vec<Step> {
        match self.check_forwarded(from, data) {
            Ok(envelope) => self.propose(now, Origin::Call(call), &envelope),
            Err(fault) => self.reply(Origin::Call(call), 0, Err(fault)),
        }
    }

    fn check_forwarded(&self, from: &NodeId, data: &[u8]) -> Result<Envelope, Fault> {
        let envelope = decode(data).map_err(|error| {
            let message = format!("cannot decode a forwarded command: {error}");
            Fault::new(ErrorCode::VersionSkew, message)
        })?;
        authorize::check(from, &envelope)?;
        // Never forward twice, so that a command cannot loop between members.
        if self.leads { Ok(envelope) } else { Err(self.no_leader()) }
    }

    /// Handles the leader's reply to a forwarded command.
    pub fn forward_completed(
        &mut self,
        op: OpId,
        outcome: Result<(u64, ProposalResult), Fault>,
    ) -> Vec<Step> {
        let Some(origin) = self.pending.remove(&op) else { return Vec::new() };
        match outcome {
            // Hold the reply until the entry is applied here, so that the caller can read its
            // write.
            Ok((index, result)) if index > self.state.applied_index => {
                self.held_replies.entry(index).or_default().push((origin, result));
                Vec::new()
            }
            Ok((index, result)) => self.reply(origin, index, result),
            Err(fault) => self.reply(origin, 0, Err(fault)),
        }
    }

    /// Proposes a command of the daemon itself, with a new request id.
    pub(crate) fn propose_own(&mut self, now: Now, origin: Origin, command: Command) -> Vec<Step> {
        self.propose_as(now, origin, Identity::from(authorize::SYSTEM), command)
    }

    /// Like [`EffectRouter::propose_own`], under the name that the history and the audit log show.
    pub(crate) fn propose_as(
        &mut self,
        now: Now,
        origin: Origin,
        identity: Identity,
        command: Command,
    ) -> Vec<Step> {
        let serial = self.ops.next_id().0;
        let envelope = Envelope {
            request_id: RequestId(u128::from(self.session) << 64 | u128::from(serial)),
            // `send_proposal` sets the timestamp.
            at: WallMs(0),
            identity,
            os_user: None,
            token: None,
            receipt: None,
            trace: None,
            command,
        };
        self.propose(now, origin, &envelope)
    }

    /// Stamps a command with cluster time and proposes it. The leader restamps forwarded commands,
    /// so that one node's wrong clock cannot advance cluster time and expire things early.
    fn propose(&mut self, now: Now, origin: Origin, envelope: &Envelope) -> Vec<Step> {
        let mut steps = self.correct_clock(now);
        let checked = self.check_floor(envelope).and_then(|()| self.complete_raise(envelope));
        steps.extend(match checked {
            Ok(raise) => self.send_proposal(now, origin, raise.as_ref().unwrap_or(envelope)),
            Err(fault) => self.reply(origin, 0, Err(fault)),
        });
        steps
    }

    fn send_proposal(&mut self, now: Now, origin: Origin, envelope: &Envelope) -> Vec<Step> {
        let level = self.state.feature_level();
        if let Some(feature) = envelope.command.describe().needs
            && let Err(fault) = feature.check(level)
        {
            return self.reply(origin, 0, Err(fault));
        }
        // Until this node has applied a removal, it may still send to the removed host.
        if let Command::Rekey(new) = &envelope.command
            && self.state.applied_index < new.based_on
        {
            return self.reply(origin, 0, Err(self.no_leader()));
        }
        if self.leads && self.clock.expects_step(now.mono) {
            return self.reply(origin, 0, Err(self.no_leader()));
        }
        let data = match encode_at(envelope, self.clock.read(now.mono), level) {
            Ok(data) => data,
            Err(error) => {
                let message = format!("cannot encode the command: {error}");
                return self.reply(origin, 0, Err(Fault::new(ErrorCode::Internal, message)));
            }
        };
        if self.leads {
            return self.deliver_proposal(origin, data);
        }
        match self.remote_leader() {
            Some(to) => {
                let op = self.ops.next_id();
                self.pending.insert(op, origin);
                vec![Step::Io(Io::Forward { op, to, data })]
            }
            None => {
                let fault = self.leaderless(now);
                self.reply(origin, 0, Err(fault))
            }
        }
    }

    fn deliver_proposal(&mut self, origin: Origin, data: Vec<u8>) -> Vec<Step> {
        let op = self.ops.next_id();
        self.pending.insert(op, origin);
        vec![deliver(Delivery::Raft(jaco_raft_core::Input::Propose { op, data }))]
    }

    /// Handles a proposal or read that failed or has an unknown outcome.
    pub(crate) fn failed(&mut self, now: Now, op: OpId, why: Rejection) -> Vec<Step> {
        if self.reads.contains_key(&op) {
            let fault = self.rejection(why);
            return self.read_failed(now, op, fault);
        }
        let Some(origin) = self.pending.remove(&op) else { return Vec::new() };
        let fault = self.rejection(why);
        self.reply(origin, 0, Err(fault))
    }

    fn rejection(&self, why: Rejection) -> Fault {
        match why {
            Rejection::NotLeader { .. } => self.no_leader(),
            Rejection::Overloaded => {
                Fault::new(ErrorCode::TooManyRequests, "too many changes are waiting to be written")
                    .with_retry_after_seconds(1)
            }
            Rejection::Size => {
                Fault::new(ErrorCode::LimitExceeded, "the change is larger than one log entry")
            }
            Rejection::Membership => {
                Fault::new(ErrorCode::Conflict, "another membership change is in progress")
                    .with("operation", "membership")
            }
            Rejection::Unknown => {
                Fault::new(ErrorCode::NoLeader, "it is not known whether the change was written")
                    .with_unknown_outcome()
                    .with_retry_after_seconds(1)
            }
        }
    }

    /// Builds the `NoLeader` error, with the leader's id if it is known.
    pub(crate) fn no_leader(&self) -> Fault {
        let fault =
            Fault::new(ErrorCode::NoLeader, "an election is under way").with_retry_after_seconds(1);
        match self.leader.and_then(|id| self.node_of(id)) {
            Some(node) => fault.with("leader", node),
            None => fault,
        }
    }

    /// Builds the error for a cluster without a leader: `NoLeader` at first, later `QuorumLost`.
    pub(crate) fn leaderless(&self, now: Now) -> Fault {
        let since = self.leaderless_since.unwrap_or(now.mono);
        if now.mono.since(since) < QUORUM_LOST_AFTER {
            return self.no_leader();
        }
        quorum_lost(&self.state, &self.suspects)
    }

    /// Delivers the result of a command to its origin.
    pub(crate) fn reply(
        &mut self,
        origin: Origin,
        index: u64,
        outcome: ProposalResult,
    ) -> Vec<Step> {
        vec![match origin {
            Origin::Core(op, reply) => deliver(reply(op, outcome.map(drop))),
            Origin::Forget(node) => {
                self.removing.remove(&node);
                return Vec::new();
            }
            Origin::Clock => {
                self.is_setting_back = false;
                return Vec::new();
            }
            Origin::Paths => {
                self.health.paths.is_proposing = false;
                return Vec::new();
            }
            Origin::Defects(node) => {
                self.health.proposed.remove(&node);
                return Vec::new();
            }
            Origin::Audit | Origin::Repeated => return Vec::new(),
            Origin::Call(call) => Step::Io(Io::Reply { call_id: call, index, result: outcome }),
        }]
    }
}

/// After this long without a leader, the error is a lost quorum instead of an election.
const QUORUM_LOST_AFTER: std::time::Duration = std::time::Duration::from_secs(10);
