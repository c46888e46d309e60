//! The steps that the router returns for the daemon or simulator to run.

pub(crate) use crate::cores::Delivery;
use jaco_kit_core::{Mono, OpId};
use jaco_membership_core::Fence;
use jaco_model::command::Reply;
use jaco_model::event::Event;
use jaco_model::{Fault, NodeId, WallMs};
use jaco_raft_core::{Batch, Members, Position, eraftpb};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An action for the host. Steps must run in order.
#[derive(Debug)]
pub enum Step {
    /// Put an input into a core's mailbox.
    Deliver(Box<Delivery>),
    Io(Io),
}

/// Identifies a pending API request or peer call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// The result of a command.
pub type ProposalResult = Result<Reply, Fault>;

/// I/O for a driver to perform.
#[derive(Debug)]
pub enum Io {
    /// Make the batch durable, then reply to the raft core.
    Persist(Arc<Batch>),
    /// Send to peers.
    Send(Vec<eraftpb::Message>),
    /// Encode the state as a snapshot file, then reply to the raft core. The state is a copy, so
    /// this can run in the background.
    EncodeSnapshot {
        /// The last entry the state contains.
        at: Position,
        /// The member list at that entry.
        members: Members,
        state: Arc<State>,
    },
    /// Read the latest snapshot file, then reply to the raft core.
    LoadSnapshot(Position),
    Runtime(jaco_runtime_core::Effect),
    /// Set the watchdog's kill deadline per container. Must take effect before the next step.
    SetKillList(BTreeMap<String, Mono>),
    /// Like `SetKillList`, but the other containers keep their deadlines.
    AmendKillList(BTreeMap<String, Mono>),
    Membership(jaco_membership_core::Effect),
    Netmesh(jaco_netmesh_core::Effect),
    Firewall(jaco_firewall_core::Effect),
    Dns(jaco_dns_core::Effect),
    Ingress(jaco_ingress_core::Effect),
    /// Any effect but a proposal or a confirmation.
    Entry(jaco_entry_core::Effect),
    /// Any effect but a report.
    Follow(jaco_follow_core::Effect),
    /// Ask a registry for the digest of a tag, then reply to the core that follows images.
    LookUpTag {
        op: OpId,
        lookup: jaco_image_follow_core::TagLookup,
    },
    PublishTagChecks(jaco_views::TagChecks),
    /// Call an ACME CA, name server or DNS provider, then reply to the ACME core.
    Acme {
        op: OpId,
        /// Cluster time.
        at: WallMs,
        call: jaco_acme_core::Call,
    },
    /// Send an alert to a channel, then reply to the notify core.
    Notify {
        op: OpId,
        channel: String,
        alert: Box<jaco_notify_core::Alert>,
    },
    /// Call the URL of the setting `heartbeat`, then reply to the notify core.
    CallHeartbeat {
        op: OpId,
    },
    /// Judge on another thread which deployments would survive a host, then reply to the notify core.
    Survey {
        op: OpId,
    },
    /// Reply to the call that submitted a command.
    Reply {
        call_id: CallId,
        /// Log index of the command; 0 if nothing was written.
        index: u64,
        result: ProposalResult,
    },
    /// Reply to a linearizable read. On success the published state has every write that was
    /// acknowledged before the request.
    ReplyToRead {
        call_id: CallId,
        /// The index that is applied.
        result: Result<u64, Fault>,
    },
    /// Forward a command to the leader, then call `EffectRouter::forward_completed`.
    Forward {
        op: OpId,
        /// The leader.
        to: NodeId,
        /// The bytes of the log entry.
        data: Vec<u8>,
    },
    /// Request a read index from the leader, then call `EffectRouter::read_index_received`.
    RequestReadIndex {
        op: OpId,
        /// The leader.
        to: NodeId,
    },
    /// Probe a peer, then reply to the liveness core.
    Probe {
        op: OpId,
        to: NodeId,
        heartbeat: Box<jaco_liveness_core::Heartbeat>,
    },
    /// Probe the witness of a two-node cluster, then reply to the liveness core.
    ProbeWitness,
    /// Run a check of this host, then call `EffectRouter::checked`.
    Check(jaco_liveness_core::health::Check),
    /// Publish the defects that this node has found in itself.
    PublishHealth(crate::HealthStatus),
    /// Copy the state of a peer, then call `EffectRouter::state_borrowed`.
    BorrowState(NodeId),
    /// Try to notify a node of its removal, then call `EffectRouter::removal_notified`.
    NotifyRemoved(NodeId),
    /// Publish the suspected nodes, which routing should avoid.
    PublishSuspects(BTreeSet<NodeId>),
    /// Publish the new state to readers and watchers.
    Publish {
        state: Arc<State>,
        events: Vec<Event>,
    },
    /// Trace an applied command. It precedes the steps that follow from the command.
    Applied(Box<crate::AppliedEntry>),
    /// Publish the current leader.
    PublishLeader(Option<NodeId>),
    /// Log a protocol violation by a peer.
    Violation {
        /// Its raft id.
        from: u64,
        what: &'static str,
    },
    /// State hashes differ at the same log index, which indicates a bug. A member in the minority
    /// must stop serving and resynchronise from its peers.
    Diverged {
        index: u64,
        /// Number of members with this member's hash, including itself.
        same: usize,
        /// Size of the largest group with a different hash.
        against: usize,
        /// True if that group is a majority of all members.
        is_minority: bool,
    },
    /// Stop: the durable state can no longer be trusted or understood.
    Fatal(Error),
}

/// A fatal error of this member.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("raft stopped")]
    Raft(#[source] jaco_raft_core::Error),
    #[error("cannot decode the log entry or snapshot at index {index}")]
    Decode {
        index: u64,
        #[source]
        source: jaco_wire::Error,
    },
    #[error("the state differs from that of most members at index {index}")]
    Diverged { index: u64 },
    #[error("cannot read the state in the snapshot at index {index}")]
    Snapshot {
        index: u64,
        #[source]
        source: jaco_state::SnapshotError,
    },
}

impl Error {
    /// Returns the fence if the error shows that the local state is wrong.
    pub fn fence(&self) -> Option<Fence> {
        match self {
            Error::Diverged { index } => Some(Fence::Diverged(index.to_string())),
            Error::Raft(jaco_raft_core::Error::LogRolledBack { acknowledged, .. }) => {
                Some(Fence::OldCopy(acknowledged.to_string()))
            }
            Error::Raft(_) | Error::Decode { .. } | Error::Snapshot { .. } => None,
        }
    }
}
