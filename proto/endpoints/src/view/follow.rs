//! The requests that add a follow and approve its head, and the answer of its branch.

use super::{FollowValues, GitLogin};
use jaco_model::entity::{DataChoice, FollowProject};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/deployments/{name}/follow`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FollowRequest {
    /// `https://HOST/PATH`, `http://HOST/PATH`, `ssh://USER@HOST/PATH` or `USER@HOST:PATH`. While it
    /// stays the same, a follow keeps the login, host key and age key that the request lacks.
    pub url: String,
    pub branch: String,
    #[serde(default)]
    pub login: GitLogin,
    /// The key that an SSH server must have. Without it, the key that it presents is pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    #[serde(default)]
    pub project: FollowProject,
    #[serde(default)]
    pub values: FollowValues,
    /// The interval between polls; at least 10.
    pub every_seconds: u64,
    /// Gives the follow the scope `deploy` instead of `deploy:<name>`.
    #[serde(default)]
    pub deploys_all: bool,
    #[serde(default)]
    pub allows_privileged: bool,
}

/// Body of `POST /v1/deployments/{name}/follow/approve`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveRequest {
    /// The id of the commit or the digest of the image; at least its first 7 digits.
    pub id: String,
    /// One of the flags in the detail `choices` of the follow's reason, if it has that detail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<DataChoice>,
}

/// The head of a branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BranchView {
    /// The full id of the commit.
    pub head: String,
    /// The key of an SSH server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
}
