//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_model::data::ImageLayout;
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An event for [`crate::ImageFollowCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    Leadership(bool),
    /// The answer to [`crate::Effect::LookUp`]. The error of a registry has the detail `reason`,
    /// and may have `retry_after_ms`.
    LookedUp {
        op: OpId,
        result: Result<FoundTag, Fault>,
    },
    /// The result of [`crate::Effect::Propose`].
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
}

/// The image that a tag has now.
#[derive(Clone, Debug)]
pub struct FoundTag {
    pub digest: String,
    /// The layout of each of [`crate::TagLookup::unread_digests`].
    pub layouts: BTreeMap<String, ImageLayout>,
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
