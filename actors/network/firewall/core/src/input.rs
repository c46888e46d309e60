//! Inputs of the firewall core.

use crate::policy::Policy;
use crate::types::Ruleset;
use jaco_kit_core::{OpId, Policy as QueuePolicy, Queued};
use jaco_model::NodeId;
use jaco_queries::LocalAddresses;
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An input of the firewall core. A variant with an `op` completes the operation with that id.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// The replicated state changed.
    StateChanged(Arc<State>),
    /// Overrides the policy until the next `StateChanged`. Used by tests.
    PolicyChanged(Arc<Policy>),
    /// Addresses of all containers of this node, by network key. Sent before a container starts.
    LocalAddressesChanged(LocalAddresses),
    /// The nodes suspected to be down. Slot addresses prefer the replicas of other nodes.
    Suspects(BTreeSet<NodeId>),
    /// Another process changed our table, or netlink notifications were lost.
    Drifted {
        /// Name of the process, if the kernel reports it.
        by: Option<String>,
    },
    /// The outcome of `Write` or `WriteElements`.
    Written { op: OpId, result: Result<Written, FirewallError> },
    /// The outcome of `ReadBack`.
    ReadBack { op: OpId, result: Result<TableSnapshot, FirewallError> },
    /// The outcome of `EndFlows`.
    FlowsEnded {
        op: OpId,
        /// Number of deleted conntrack entries.
        result: Result<usize, FirewallError>,
    },
}

impl Queued for Input {
    fn policy(&self) -> QueuePolicy {
        match self {
            Input::StateChanged(_) | Input::PolicyChanged(_) => QueuePolicy::State,
            Input::LocalAddressesChanged(_) => QueuePolicy::Newest("addresses"),
            Input::Suspects(_) => QueuePolicy::Newest("suspects"),
            Input::Drifted { .. } => QueuePolicy::Drop,
            Input::Written { .. } | Input::ReadBack { .. } | Input::FlowsEnded { .. } => {
                QueuePolicy::Keep
            }
        }
    }
}

/// The result of a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The nftables generation id after the write.
    pub generation: u32,
}

/// The result of a read-back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableSnapshot {
    /// `None` if the table does not exist.
    pub ruleset: Option<Ruleset>,
    /// The nftables generation id at the time of the read.
    pub generation: u32,
}

/// The error of a failed operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirewallError {
    pub kind: FirewallErrorKind,
    /// The kernel's error and the part of the request that caused it.
    pub message: String,
}

/// The cause of a failed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirewallErrorKind {
    /// Another process changed nftables concurrently, so the last read is out of date.
    Conflict,
    /// The kernel rejected the request, or the socket failed.
    Rejected,
}
