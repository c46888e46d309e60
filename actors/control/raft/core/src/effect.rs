//! Effects of the raft core.

use std::sync::Arc;

use jaco_kit_core::OpId;
use raft::eraftpb::Message;

use crate::batch::Batch;
use crate::durable::{Members, Position};
use crate::error::Error;

/// An effect of [`crate::RaftCore`]. Effects must run in the order returned.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Write the batch atomically, then reply with `Persisted`. At most one is in flight.
    Persist(Arc<Batch>),
    /// Send to peers; loss is tolerated.
    Send(Vec<Message>),
    /// Replace the state machine by this snapshot of the leader.
    Restore {
        /// The last entry it contains.
        at: Position,
        /// The member list at that entry.
        members: Members,
        /// The bytes of the snapshot file.
        data: Arc<Vec<u8>>,
    },
    /// Apply in order; each entry is committed and durable here.
    Apply(Vec<Committed>),
    /// Encode the state that results from all earlier effects; reply with `SnapshotTaken`.
    TakeSnapshot {
        /// The last entry the state contains.
        at: Position,
        /// The member list at that entry.
        members: Members,
    },
    /// Read the latest snapshot file for a peer; reply with `SnapshotLoaded`.
    LoadSnapshot(Position),
    /// A proposal or read failed, or its outcome is unknown.
    Failed { op: OpId, why: Rejection },
    /// Reply to `ReadIndex`. Leadership was confirmed after the request, and earlier effects have
    /// advanced the state machine to at least `index`.
    ReadReady {
        op: OpId,
        /// Covers every write that was acknowledged before the request.
        index: u64,
    },
    /// The role, term or known leader changed.
    RoleChanged(Status),
    /// A peer's message violated the protocol and was dropped.
    PeerViolation {
        /// Raft id of the peer.
        from: u64,
        what: &'static str,
    },
    /// This member must stop; it ignores every further input.
    Fatal(Error),
}

/// A committed entry. The empty entries of raft-rs are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub index: u64,
    /// The term of the leader that proposed it.
    pub term: u64,
    /// Set if this member proposed the entry.
    pub op: Option<OpId>,
    pub payload: Payload,
}

/// Content of a committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The bytes of a proposal.
    Command(Vec<u8>),
    /// The member list from this entry on.
    Members(Members),
}

/// Reason why a proposal or read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// This member is not the leader. Nothing was proposed.
    NotLeader {
        /// Raft id of the leader, if known.
        leader: Option<u64>,
    },
    /// A queue is full. Nothing was proposed.
    Overloaded,
    /// The command is empty or too large. Nothing was proposed.
    Size,
    /// The membership change is invalid, or another is in progress. Nothing changed.
    Membership,
    /// Leadership was lost or the disk failed, so the entry may still commit; retry with the same
    /// request id. For a read: no quorum responded in time.
    Unknown,
}

/// Current role, term and leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub term: u64,
    /// The leader's raft id, if known.
    pub leader: Option<u64>,
}

/// The raft role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follower,
    /// In the pre-vote phase, which does not increment the term.
    PreCandidate,
    Candidate,
    Leader,
}
