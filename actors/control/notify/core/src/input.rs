//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_state::State;
use std::sync::Arc;

/// An event for [`crate::NotifyCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// The names of the channels in this node's file. The state has those of the cluster. Without
    /// any channel, the core does nothing.
    Channels(Vec<String>),
    StateChanged(Arc<State>),
    LeaderChanged(Leader),
    /// This member has ceased to apply the log for this reason, or has resumed. Meanwhile it counts
    /// as having no leader, even if it leads.
    Stalled(Option<Fault>),
    /// The result of [`crate::Effect::Propose`].
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
    /// The result of [`crate::Effect::Send`].
    Sent {
        op: OpId,
        result: Result<(), String>,
    },
}

/// The leader, as this member sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leader {
    #[default]
    Unknown,
    Other,
    /// This member, in a raft term.
    Me(u64),
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::Channels(_) => Policy::Newest("channels"),
            Input::StateChanged(_) => Policy::State,
            Input::LeaderChanged(_) => Policy::Change("leader"),
            Input::Stalled(_) => Policy::Change("stall"),
            Input::Proposed { .. } | Input::Sent { .. } => Policy::Keep,
        }
    }
}
