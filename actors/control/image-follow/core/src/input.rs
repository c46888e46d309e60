//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_state::State;
use std::sync::Arc;

/// An event for [`crate::ImageFollowCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    Leadership(bool),
    /// The digest for [`crate::Effect::LookUp`]. The error of a registry has the detail `reason`.
    LookedUp {
        op: OpId,
        result: Result<String, Fault>,
    },
    /// The result of [`crate::Effect::Propose`].
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::Leadership(_) => Policy::Change("leadership"),
            Input::LookedUp { .. } | Input::Proposed { .. } => Policy::Keep,
        }
    }
}
