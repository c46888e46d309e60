//! The record of a deployment that follows image tags. The settings are in its revisions.

use super::{FollowDuty, FollowOutage};
use crate::data::ImageLayout;
use crate::{DeploymentName, Fault, Revision, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The outcome of the look-ups and updates of one deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFollow {
    pub deployment: DeploymentName,
    /// The cause of a pause.
    pub pause: Option<String>,
    /// The tags that any kept revision follows, by canonical reference.
    pub tags: BTreeMap<String, FollowedTag>,
}

/// The state of one tag in one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowedTag {
    /// The log index of the last change that voids the look-ups in progress.
    pub version: u64,
    /// True if a confined token has chosen the tag, and with it the registry that answers.
    pub is_confined: bool,
    /// The time of the last look-up that was recorded. The schedule continues from it.
    pub checked_at: WallMs,
    /// The work that `follow resume` has asked for: first a look-up, then the update.
    pub due: Option<FollowDuty>,
    /// The digest in the registry, unless a later revision may know better.
    pub head: Option<String>,
    /// The time since which `head` does not run.
    pub behind_since: Option<WallMs>,
    /// Oldest first.
    pub skipped: Vec<SkippedDigest>,
    /// The failure of the last look-up.
    pub outage: Option<FollowOutage>,
    /// The time until which the registry is asked for no tag, because it has answered 429.
    pub limited_until: Option<WallMs>,
    /// The operations that back up the data for the coming update.
    pub backups: Vec<u64>,
    /// The backup or pull that has ended the last attempt.
    #[serde(rename = "backup_failure")]
    pub update_failure: Option<FollowOutage>,
    /// Set after such a failure. The first look-up from this time on allows another attempt.
    pub retry_from: Option<WallMs>,
    /// The revision of the last update.
    pub revision: Option<Revision>,
    /// The layouts of the head and of the images that it would replace, by digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub layouts: BTreeMap<String, ImageLayout>,
    /// The digest whose changes to data a person has approved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approved: Option<String>,
}

/// A digest that was rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedDigest {
    pub digest: String,
    /// False if a person has rolled it back.
    pub has_failed: bool,
    pub reason: Fault,
}

impl FollowedTag {
    /// Returns the record of the head's rollback, if it has one.
    pub fn skipped_head(&self) -> Option<&SkippedDigest> {
        self.skipped.iter().find(|skipped| Some(&skipped.digest) == self.head.as_ref())
    }
}
