//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_model::command::FollowFinding;
use jaco_state::State;
use std::sync::Arc;

/// An event for [`crate::FollowCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    Leadership(bool),
    /// The result of [`crate::Effect::Poll`] and of [`crate::Effect::Fetch`].
    Answered {
        op: OpId,
        head: Result<String, Fault>,
    },
    /// The result of [`crate::Effect::Check`]. Without a finding, the commit was applied.
    Checked {
        op: OpId,
        finding: Option<FollowFinding>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::Leadership(_) => Policy::Change("leadership"),
            Input::Answered { .. } | Input::Checked { .. } => Policy::Keep,
        }
    }
}
