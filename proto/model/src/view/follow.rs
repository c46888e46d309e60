//! The state of a follow as users see it, and its login.

use crate::spec::SecretText;
use crate::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One row of `follow ls`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FollowView {
    pub deployment: String,
    /// The URL of a repository, or the reference of an image.
    pub source: String,
    /// Omitted for an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub git: Option<GitFollowView>,
    /// The commit or digest of the current revision. Omitted if it is not known to have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
    /// The newest commit or digest that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<String>,
    pub state: FollowState,
    /// The cause of any state but `current`. `applying` has one if it waits for something, and
    /// `current` if committed files do not reach the containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Fault>,
    /// The time at which the source was last asked, in RFC 3339. Omitted if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_at: Option<String>,
    /// True until the check that a person's command has caused has an outcome.
    #[serde(default)]
    pub pending: bool,
    /// True if the follow needs a person.
    #[serde(default)]
    pub stuck: bool,
    /// The revision of the follow's last apply, which may have been rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The id of the upgrade of data for which the revision of the head waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

impl FollowView {
    /// The fewest digits that name a commit or an image.
    pub const ID_DIGITS_MIN: usize = 7;

    /// Returns true if `id` is the head, or its first digits.
    pub fn has_head(&self, id: &str) -> bool {
        let Some(head) = &self.head else { return false };
        let [head, id] = [head.as_str(), id].map(|text| text.trim_start_matches("sha256:"));
        head == id || (id.len() >= FollowView::ID_DIGITS_MIN && head.starts_with(id))
    }
}

/// The settings of a follow of a git branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitFollowView {
    pub branch: String,
    /// The project's path in the repository; empty for its root.
    pub path: String,
    pub every_seconds: u64,
    pub scopes: Vec<String>,
    pub allows_privileged: bool,
}

open_enum! {
    /// The state of a follow.
    pub enum FollowState {
        Current = "current",
        Applying = "applying",
        /// An error that may pass by itself.
        Retrying = "retrying",
        /// The head is invalid, or was rolled back.
        Failed = "failed",
        /// The head puts data at risk, or needs more rights, a flag or an answer.
        Blocked = "blocked",
        /// A person's change, or a paused rollout, stands.
        Held = "held",
        Paused = "paused",
    }
}

/// The credentials for a git server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum GitLogin {
    #[default]
    None,
    Password {
        user: String,
        password: SecretText,
    },
    /// A private key in the format of OpenSSH.
    SshKey(SecretText),
}
