//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_scheduler::Survey;
use jaco_state::State;
use std::sync::Arc;

/// An event for [`crate::NotifyCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// The names of the channels in this node's file. The state has those of the cluster. Without
    /// any channel, the core only keeps the promises.
    Channels(Vec<(String, Audience)>),
    StateChanged(Arc<State>),
    LeaderChanged(Leader),
    /// This member has ceased to apply the log for this reason, or has resumed. Meanwhile it counts
    /// as having no leader, even if it leads.
    Stalled(Option<Fault>),
    /// The result of [`crate::Effect::Propose`] or [`crate::Effect::ReportLeaderLoss`].
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
    /// The result of [`crate::Effect::Send`].
    Sent {
        op: OpId,
        result: Result<(), String>,
    },
    /// The result of [`crate::Effect::CallHeartbeat`].
    HeartbeatCalled {
        op: OpId,
        result: Result<(), String>,
    },
    /// The result of [`crate::Effect::Survey`].
    Surveyed {
        op: OpId,
        survey: Arc<Survey>,
    },
}

/// The readers of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// A chat or a mailbox. It gets one message for a lost host and all that follows from it.
    People,
    /// A plain webhook. It gets each incident.
    Program,
}

impl Audience {
    /// Returns the audience of a channel with this value of `type`.
    pub fn of_type(name: &str) -> Audience {
        if name == "webhook" { Audience::Program } else { Audience::People }
    }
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
            Input::Proposed { .. }
            | Input::Sent { .. }
            | Input::HeartbeatCalled { .. }
            | Input::Surveyed { .. } => Policy::Keep,
        }
    }
}
