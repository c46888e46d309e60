//! Inputs of the raft core.

use std::sync::Arc;
use std::time::Duration;

use jaco_kit_core::{OpId, Policy, Queued};
use raft::eraftpb::{Message, MessageType};

use crate::durable::Position;

/// An event or request for [`crate::RaftCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// Replicate a command. The reply is a `Committed` entry or a `Failed` effect with `op`.
    Propose {
        op: OpId,
        /// The command, not empty.
        data: Vec<u8>,
    },
    /// Propose a single-step membership change. Replies as for `Propose`.
    ChangeMembers { op: OpId, change: MemberChange },
    /// Result of writing the batch `seq`. A failure halts the core.
    Persisted {
        /// [`crate::Batch::seq`].
        seq: u64,
        /// The error is only used for display.
        result: Result<(), String>,
    },
    /// A message from a peer whose identity the transport has verified as `message.from`.
    PeerMessage(Box<Message>),
    /// A message to this peer could not be sent.
    PeerUnreachable {
        /// Its raft id.
        peer: u64,
    },
    /// A peer has opened a connection, so messages that were lost before may arrive now.
    PeerConnected,
    /// A snapshot transfer ended. It must also be reported if the connection broke, because
    /// replication to the peer is paused until then.
    SnapshotReported {
        /// Its raft id.
        peer: u64,
        /// True if the peer confirmed the installation.
        installed: bool,
    },
    /// Reply to `TakeSnapshot`.
    SnapshotTaken {
        /// As in the effect `TakeSnapshot`.
        at: Position,
        /// The bytes of the file.
        data: Arc<Vec<u8>>,
    },
    /// Reply to `TakeSnapshot` if encoding failed.
    SnapshotFailed {
        /// As in the effect `TakeSnapshot`.
        at: Position,
    },
    /// Reply to `LoadSnapshot`; `data` is `None` if the file could not be read.
    SnapshotLoaded {
        /// As in the effect `LoadSnapshot`.
        at: Position,
        /// The bytes of the file.
        data: Option<Arc<Vec<u8>>>,
    },
    /// The desired membership changed. The leader reconciles the member list with it.
    Roster(Roster),
    /// Request an index that covers every write acknowledged so far; leader only. The reply is
    /// `ReadReady` once that index is applied, or `Failed`.
    ReadIndex {
        /// Must not be reused.
        op: OpId,
    },
    /// Transfer leadership before shutdown, if this member leads and has a successor. Success shows
    /// as `RoleChanged`.
    TransferLeadership,
    /// Ends [`crate::Config::campaign_delay`] early.
    AllowCampaign,
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::Roster(_) => Policy::Newest("roster"),
            Input::Propose { .. } | Input::ChangeMembers { .. } | Input::ReadIndex { .. } => {
                Policy::Refuse
            }
            // The sender of a snapshot waits for the result.
            Input::PeerMessage(message) if message.msg_type == MessageType::MsgSnapshot as i32 => {
                Policy::Keep
            }
            Input::PeerMessage(_) | Input::PeerUnreachable { .. } => Policy::Drop,
            Input::PeerConnected => Policy::Newest("connected"),
            Input::Persisted { .. }
            | Input::SnapshotReported { .. }
            | Input::SnapshotTaken { .. }
            | Input::SnapshotFailed { .. }
            | Input::SnapshotLoaded { .. }
            | Input::TransferLeadership
            | Input::AllowCampaign => Policy::Keep,
        }
    }
}

impl Input {
    /// Returns the operation id if this input expects a reply.
    pub(crate) fn op(&self) -> Option<OpId> {
        match self {
            Input::Propose { op, .. }
            | Input::ChangeMembers { op, .. }
            | Input::ReadIndex { op } => Some(*op),
            _ => None,
        }
    }
}

/// The desired membership, derived from the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// In any order; raft ids and names are unique.
    pub members: Vec<RosterMember>,
    /// A voter that is down for this long is replaced.
    pub voter_replace_after: Duration,
}

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RosterMember {
    pub raft_id: u64,
    /// Hostname, used as a tie-breaker.
    pub name: String,
    /// Voters are spread over zones. The empty string counts as one zone.
    pub zone: String,
    pub status: MemberStatus,
}

/// Lifecycle status of a member in the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    /// Receives the log but may not vote yet.
    Joining,
    /// May vote.
    Ready,
    /// Declared down by the failure detector.
    Down,
    /// About to be removed from the cluster.
    Leaving,
}

/// One change of the member list, by raft id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Add a learner, or demote a voter.
    AddLearner(u64),
    /// Add a voter, or promote a learner.
    AddVoter(u64),
    Remove(u64),
}

impl MemberChange {
    pub fn raft_id(self) -> u64 {
        match self {
            MemberChange::AddLearner(id)
            | MemberChange::AddVoter(id)
            | MemberChange::Remove(id) => id,
        }
    }
}
