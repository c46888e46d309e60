//! The events of the simulation.

use crate::host::Hearsay;
use crate::queue::Key;
use crate::world::Petition;
use jaco_kit_core::OpId;
use jaco_liveness_core::Word;
use jaco_model::{Fault, NodeId};
use jaco_raft_core::eraftpb::Message;
use jaco_runtime_core::Effect;
use jaco_wiring::{Answer, Delivery};

/// Index of a host in the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostId(pub(crate) usize);

impl HostId {
    /// Returns the host's address in TEST-NET-1 (RFC 5737 §3).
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
pub(crate) struct Life {
    pub(crate) host: HostId,
    pub(crate) number: u64,
}

/// Identifies a request across all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AskId(pub(crate) u64);

/// One attempt of a request. Responses to earlier attempts are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) ask: AskId,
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
    Probe(Word),
}

/// The result of a [`Call`].
#[derive(Clone, Debug)]
pub(crate) enum Return {
    Forwarded(Result<(u64, Answer), Fault>),
    Read(Result<u64, Fault>),
    Members(Hearsay),
    Probed(Word),
    ProbeFailed,
}

/// An operation in flight to the engine.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) life: Life,
    /// The connection it was sent over.
    pub(crate) connection: u64,
    pub(crate) effect: Effect,
}

/// A response to a client.
#[derive(Clone, Debug)]
pub(crate) enum Heard {
    Command(Answer),
    /// Result of a linearizable read: revision and value, if the deployment exists.
    Read(Result<Option<(u64, u64)>, Fault>),
}

/// An entry of the event queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// A timer of a daemon.
    Alarm(Life),
    /// A daemon starts, unless it was started meanwhile.
    Boot(Life),
    /// A paused daemon resumes, unless the pause was extended.
    Resume(HostId),
    /// The disk finishes its write in progress.
    Durable(Life),
    /// An input for a core.
    Tell(Life, Box<Delivery>),
    /// A message arrives.
    Raft { from: HostId, to: HostId, message: Box<Message> },
    /// A snapshot transfer to a peer completes or times out.
    SnapshotEnd { life: Life, peer: u64, serial: u64, installed: bool },
    /// A call arrives.
    Call { from: Life, to: HostId, op: OpId, call: Call },
    /// The reply to a call arrives.
    Return { from: HostId, life: Life, op: OpId, answer: Box<Return> },
    /// A call times out.
    Expire { life: Life, op: OpId },
    /// An engine executes an operation.
    Engine(Box<Order>),
    /// A kernel executes a firewall operation.
    Kernel(Life, Box<jaco_firewall_core::Effect>),
    /// A kernel executes a mesh operation.
    Tunnel(Life, Box<jaco_netmesh_core::Effect>),
    /// A daemon has reached its engine.
    EngineReached { life: Life, connection: u64 },
    /// An engine recovers, or its hang is detected.
    EngineTurn { host: HostId, serial: u64, turn: Turn },
    /// A node receives notice of its removal.
    Removed { life: Life, by: HostId },
    /// A leader's removal notice was delivered or timed out.
    Told(Life, NodeId),
    /// A daemon without a leader requests the member list from its peers.
    Seek(Life),
    /// A client or operator sends an attempt.
    Ask(Attempt),
    /// An attempt arrives.
    AskArrives { attempt: Attempt, host: HostId },
    /// The response to an attempt arrives.
    AskHears { attempt: Attempt, heard: Box<Heard> },
    /// An attempt times out.
    AskExpires(Attempt),
    /// A client starts its next request.
    Client(usize),
    /// A daemon's request arrives at the ACME CA.
    Petition(Life, Box<Petition>),
    /// The next fault.
    Fault,
    /// A temporary fault of a host ends.
    Recover(HostId, Recovery),
    /// The end of a planned stop.
    Stopped(Life),
    /// The periodic tick that advances the phases.
    Look,
}

/// A timed change of an engine's availability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The engine recovers from a hang or restart.
    Up,
    /// The daemon detects that the engine hangs.
    Noticed,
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
            Event::Alarm(life)
            | Event::Tell(life, _)
            | Event::EngineReached { life, .. }
            | Event::SnapshotEnd { life, .. }
            | Event::Return { life, .. }
            | Event::Expire { life, .. }
            | Event::Told(life, _)
            | Event::Seek(life)
            | Event::Removed { life, .. } => Some(life.host),
            Event::Raft { to, .. } | Event::Call { to, .. } => Some(*to),
            Event::AskArrives { host, .. } => Some(*host),
            Event::Boot(_)
            | Event::Resume(_)
            | Event::Durable(_)
            | Event::Engine(_)
            | Event::Kernel(..)
            | Event::Tunnel(..)
            | Event::EngineTurn { .. }
            | Event::Ask(_)
            | Event::AskHears { .. }
            | Event::AskExpires(_)
            | Event::Client(_)
            | Event::Petition(..)
            | Event::Fault
            | Event::Recover(..)
            | Event::Stopped(_)
            | Event::Look => None,
        }
    }

    /// Returns the incarnation that the event is bound to. It is dropped if that one has exited.
    pub(crate) fn life(&self) -> Option<Life> {
        match self {
            Event::Alarm(life)
            | Event::Boot(life)
            | Event::Durable(life)
            | Event::Tell(life, _)
            | Event::Kernel(life, _)
            | Event::Tunnel(life, _)
            | Event::EngineReached { life, .. }
            | Event::SnapshotEnd { life, .. }
            | Event::Return { life, .. }
            | Event::Expire { life, .. }
            | Event::Stopped(life)
            | Event::Told(life, _)
            | Event::Seek(life)
            | Event::Removed { life, .. } => Some(*life),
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
