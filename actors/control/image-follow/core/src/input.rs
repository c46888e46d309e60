//! The inputs of the core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::data::ImageLayout;
use jaco_model::{DeploymentName, Fault};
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
#[derive(Clone, Debug, Default)]
pub struct FoundTag {
    pub digest: String,
    /// The [`crate::Candidate`] that has the same images, for each deployment that has one.
    pub equal_digests: BTreeMap<DeploymentName, String>,
    /// The layout of each of [`crate::TagLookup::unread_digests`].
    pub layouts: BTreeMap<String, ImageLayout>,
}

impl FoundTag {
    pub(crate) fn head_for(&self, deployment: &DeploymentName) -> &str {
        self.equal_digests.get(deployment).unwrap_or(&self.digest)
    }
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
