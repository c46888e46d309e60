//! The events of the simulation.

use crate::entry::CommandRun;
use crate::queue::Key;
use crate::world::AcmeRequest;
use jaco_entry_core::ProviderCall;
use jaco_kit_core::OpId;
use jaco_liveness_core::Heartbeat;
use jaco_membership_core::messages::MemberList;
use jaco_model::{Fault, NodeId};
use jaco_raft_core::eraftpb::Message;
use jaco_runtime_core::Effect;
use jaco_wiring::{Delivery, ProposalResult};

/// Index of a host in the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostId(pub(crate) usize);

impl HostId {
    /// Returns the host's first address, in TEST-NET-1 (RFC 5737 §3).
    pub(crate) fn address(self) -> std::net::Ipv4Addr {
        std::net::Ipv4Addr::new(192, 0, 2, u8::try_from(self.0 + 1).unwrap_or(u8::MAX))
    }

    /// As a number for the trace.
    pub(crate) fn number(self) -> u64 {
        self.0 as u64
    }
}

/// One run of a daemon on one host, from start to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Incarnation {
    pub(crate) host: HostId,
    pub(crate) number: u64,
}

/// Identifies a request across all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestKey(pub(crate) u64);

/// One attempt of a request. Responses to earlier attempts are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) request: RequestKey,
    pub(crate) number: u32,
}

/// An RPC between daemons.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// Proposes this entry on the leader.
    Forward(Vec<u8>),
    /// Requests the read index.
    Read,
    /// Requests the member list.
    Members,
    /// A liveness probe with its heartbeat.
    Probe(Heartbeat),
}

/// The result of a [`Call`].
#[derive(Clone, Debug)]
pub(crate) enum Return {
    Forwarded(Result<(u64, ProposalResult), Fault>),
    Read(Result<u64, Fault>),
    Members(MemberList),
    Probed(Heartbeat),
    ProbeFailed,
}

/// An operation in flight to the engine.
#[derive(Debug)]
pub(crate) struct EngineOp {
    pub(crate) incarnation: Incarnation,
    /// The connection it was sent over.
    pub(crate) connection: u64,
    pub(crate) effect: Effect,
}

/// A response to a client.
#[derive(Clone, Debug)]
pub(crate) enum Response {
    Command(ProposalResult),
    /// Result of a linearizable read: revision and value, if the deployment exists.
    Read(Result<Option<(u64, u64)>, Fault>),
}

/// An entry of the event queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// A timer of a daemon.
    Alarm(Incarnation),
    /// A daemon starts, unless it was started meanwhile.
    Boot(Incarnation),
    /// A paused daemon resumes, unless the pause was extended.
    Resume(HostId),
    /// The disk finishes its write in progress.
    Durable(Incarnation),
    /// An input for a core.
    Deliver(Incarnation, Box<Delivery>),
    /// A message arrives.
    Raft { from: HostId, to: HostId, message: Box<Message> },
    /// A snapshot transfer to a peer completes or times out.
    SnapshotEnd { incarnation: Incarnation, peer: u64, serial: u64, installed: bool },
    /// A call arrives.
    Call { from: Incarnation, to: HostId, op: OpId, call: Call },
    /// The reply to a call arrives.
    Return { from: HostId, incarnation: Incarnation, op: OpId, answer: Box<Return> },
    /// A call times out.
    Expire { incarnation: Incarnation, op: OpId },
    /// An engine executes an operation.
    Engine(Box<EngineOp>),
    /// A kernel executes a firewall operation.
    Kernel(Incarnation, Box<jaco_firewall_core::Effect>),
    /// A kernel executes a mesh operation.
    Tunnel(Incarnation, Box<jaco_netmesh_core::Effect>),
    /// A daemon has reached its engine.
    EngineReached { incarnation: Incarnation, connection: u64 },
    /// An engine recovers, or its hang is detected.
    EngineTransition { host: HostId, serial: u64, transition: EngineTransition },
    /// A node receives notice of its removal.
    Removed { incarnation: Incarnation, by: HostId },
    /// A leader's removal notice was delivered or timed out.
    RemovalNotified(Incarnation, NodeId),
    /// A client or operator sends an attempt.
    Request(Attempt),
    /// An attempt arrives.
    RequestArrives { attempt: Attempt, host: HostId },
    /// The response to an attempt arrives.
    ResponseArrives { attempt: Attempt, response: Box<Response> },
    /// An attempt times out.
    RequestExpires(Attempt),
    /// A client starts its next request.
    Client(usize),
    /// A daemon's request arrives at the ACME CA.
    AcmeRequest(Incarnation, Box<AcmeRequest>),
    /// A daemon takes the next step with its proxy.
    ProxyStep(Incarnation),
    /// A run of `entry.command` ends.
    EntryCommand(CommandRun),
    /// A daemon's call arrives at the DNS provider.
    ProviderCall(Incarnation, OpId, Box<ProviderCall>),
    /// The next fault.
    Fault,
    /// A temporary fault of a host ends.
    Recover(HostId, Recovery),
    /// A paused container resumes.
    Unpause(HostId, String),
    /// The end of a planned stop.
    Stopped(Incarnation),
    /// The periodic tick that advances the phases.
    Tick,
}

/// A timed change of an engine's availability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EngineTransition {
    /// The engine recovers from a hang or restart.
    Up,
    /// The daemon detects that the engine hangs.
    HangDetected,
}

/// The end of a temporary fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// The disk has space again.
    Space,
    /// The disk is fast again.
    Speed,
    /// The wall clock is corrected.
    Clock,
}

impl Event {
    /// Returns the target host if the event must wait while that host's daemon is paused.
    pub(crate) fn daemon(&self) -> Option<HostId> {
        match self {
            Event::Alarm(incarnation)
            | Event::ProxyStep(incarnation)
            | Event::Deliver(incarnation, _)
            | Event::EngineReached { incarnation, .. }
            | Event::SnapshotEnd { incarnation, .. }
            | Event::Return { incarnation, .. }
            | Event::Expire { incarnation, .. }
            | Event::RemovalNotified(incarnation, _)
            | Event::Removed { incarnation, .. } => Some(incarnation.host),
            Event::Raft { to, .. } | Event::Call { to, .. } => Some(*to),
            Event::RequestArrives { host, .. } => Some(*host),
            Event::Boot(_)
            | Event::Resume(_)
            | Event::Durable(_)
            | Event::Engine(_)
            | Event::Kernel(..)
            | Event::Tunnel(..)
            | Event::EngineTransition { .. }
            | Event::Request(_)
            | Event::ResponseArrives { .. }
            | Event::RequestExpires(_)
            | Event::Client(_)
            | Event::AcmeRequest(..)
            | Event::EntryCommand(_)
            | Event::ProviderCall(..)
            | Event::Fault
            | Event::Recover(..)
            | Event::Unpause(..)
            | Event::Stopped(_)
            | Event::Tick => None,
        }
    }

    /// Returns the incarnation that the event is bound to. It is dropped if that one has exited.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        match self {
            Event::Alarm(incarnation)
            | Event::ProxyStep(incarnation)
            | Event::Boot(incarnation)
            | Event::Durable(incarnation)
            | Event::Deliver(incarnation, _)
            | Event::Kernel(incarnation, _)
            | Event::Tunnel(incarnation, _)
            | Event::EngineReached { incarnation, .. }
            | Event::SnapshotEnd { incarnation, .. }
            | Event::Return { incarnation, .. }
            | Event::Expire { incarnation, .. }
            | Event::Stopped(incarnation)
            | Event::RemovalNotified(incarnation, _)
            | Event::Removed { incarnation, .. } => Some(*incarnation),
            _ => None,
        }
    }
}

/// An open call of a daemon.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenCall {
    /// The timeout event.
    pub(crate) expires: Key,
    pub(crate) is_read: bool,
}
