//! The results of the leader's look-ups of image tags, and the steps of its updates.

use super::follow::storable;
use crate::data::ImageLayout;
use crate::{DeploymentName, Fault, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    /// Like `Found`, with the layouts that its update needs, by digest.
    Inspected { digest: String, layouts: BTreeMap<String, ImageLayout> },
    /// Records a failed look-up.
    Failed { fault: Fault, limited_until: Option<WallMs> },
    /// Takes the step of the update that the state allows: its backups, or its revision.
    Advance,
}

impl TagStep {
    pub fn found(digest: String, layouts: BTreeMap<String, ImageLayout>) -> TagStep {
        if layouts.is_empty() {
            TagStep::Found(digest)
        } else {
            TagStep::Inspected { digest, layouts }
        }
    }

    pub fn failed(fault: &Fault, limited_until: Option<WallMs>) -> TagStep {
        TagStep::Failed { fault: storable(fault), limited_until }
    }
}
