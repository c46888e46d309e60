//! The last polls of follows, and their secret values.

use jaco_model::spec::SecretText;
use jaco_model::{DeploymentName, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The last poll of each follow. Only the leader has it, because a poll writes no log entry.
pub type FollowPolls = BTreeMap<DeploymentName, FollowPoll>;

/// The time of the leader's last look-up of each followed tag, by canonical reference.
pub type TagChecks = BTreeMap<DeploymentName, BTreeMap<String, WallMs>>;

/// The leader's last requests to git servers and registries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPolls {
    pub branches: FollowPolls,
    pub tags: TagChecks,
}

/// One request for the head of a branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowPoll {
    pub at: WallMs,
    /// `None` if the request has failed.
    pub head: Option<String>,
}

/// The secrets with which a follow reads its project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FollowValues {
    /// The variables of `--env`.
    pub env: BTreeMap<String, SecretText>,
    /// The text of `--age-key-file`.
    pub age_key: Option<SecretText>,
}
