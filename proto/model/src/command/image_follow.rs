//! The results of the leader's look-ups of image tags, and the steps of its updates.

use super::follow::storable;
use crate::{DeploymentName, Fault, WallMs};
use serde::{Deserialize, Serialize};

/// Payload of [`super::Command::ChangeFollowedTag`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagChange {
    pub deployment: DeploymentName,
    /// In canonical form.
    pub reference: String,
    /// The change has no effect if the tag has another version.
    pub version: u64,
    pub step: TagStep,
}

/// One step of a followed tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TagStep {
    /// Records the digest that the registry has.
    Found(String),
    /// Records a failed look-up.
    Failed { fault: Fault, limited_until: Option<WallMs> },
    /// Takes the step of the update that the state allows: its backups, or its revision.
    Advance,
}

impl TagStep {
    pub fn failed(fault: &Fault, limited_until: Option<WallMs>) -> TagStep {
        TagStep::Failed { fault: storable(fault), limited_until }
    }
}
