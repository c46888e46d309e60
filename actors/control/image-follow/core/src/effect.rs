//! The effects of the core.

use crate::FoundTag;
use jaco_kit_core::OpId;
use jaco_model::DeploymentName;
use jaco_model::command::TagChange;
use jaco_state::State;
use jaco_views::TagChecks;
use std::collections::BTreeSet;

/// An action that [`crate::ImageFollowCore`] requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Ask a registry for the digest of a tag.
    LookUp {
        op: OpId,
        lookup: TagLookup,
    },
    Propose {
        op: OpId,
        change: TagChange,
    },
    /// Show the times of this leader's last look-ups, most of which the state does not have.
    PublishChecks(TagChecks),
}

/// A question to a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagLookup {
    /// The deployment whose credentials are used.
    pub deployment: DeploymentName,
    /// In canonical form.
    pub reference: String,
    pub platform: Option<String>,
    /// True if the answer must not name an image that an engine has from elsewhere.
    pub is_confined: bool,
    /// The deployments that get the answer.
    pub served: Vec<DeploymentName>,
}

impl TagLookup {
    /// Returns the images whose layouts belong to the answer.
    pub fn unread_digests(&self, state: &State, found: &FoundTag) -> BTreeSet<String> {
        let images =
            self.served.iter().filter_map(|name| state.followed_image(name, &self.reference));
        images.flat_map(|image| image.unread_digests(found.head_for(image.deployment()))).collect()
    }
}
