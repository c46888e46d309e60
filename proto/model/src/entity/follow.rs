//! The record of a deployment that follows a git branch.

use super::Approval;
use crate::access::Rights;
use crate::{ContentId, DeploymentName, Fault, Identity, Millis, Revision, TokenId, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A follow: its settings, and the outcome of its checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    pub deployment: DeploymentName,
    pub settings: FollowSettings,
    /// The token that has added it. The follow has rights only while that is live.
    pub token: Option<TokenId>,
    /// The log index of its last change. A check that has begun with another one is refused.
    pub version: u64,
    /// The cause of a pause.
    pub pause: Option<String>,
    pub hold: Option<FollowHold>,
    /// The commit of the last check.
    pub head: Option<String>,
    /// The work that the follow must do even if the branch has not moved.
    pub due: Option<FollowDuty>,
    /// The keyed digest of the documents and uploads that were last tried.
    pub tried: Option<String>,
    /// The reason why those do not run.
    pub refusal: Option<Refusal>,
    /// The revision that has them, or had them until it was rolled back.
    pub revision: Option<Revision>,
    pub outage: Option<FollowOutage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// The operations that back up the data before the head brings new images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<u64>,
    /// The project paths that count as data, although the commit that runs has files there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfollowed: Vec<String>,
}

/// The part of a follow that only an admin sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowSettings {
    pub source: FollowSource,
    pub project: FollowProject,
    /// The `jaco_views::FollowValues` as JSON.
    pub values: ContentId,
    pub every: Millis,
    pub rights: Rights,
}

/// A branch with its login. Follows with equal sources share their polls and fetches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FollowSource {
    pub url: String,
    pub branch: String,
    /// The [`crate::view::GitLogin`] as JSON.
    pub login: ContentId,
    /// The key that an SSH server must have.
    pub host_key: Option<String>,
}

/// The flags of `apply` that select a project. Paths are relative to the root of the repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FollowProject {
    /// A project directory, a compose file or a jaco.yaml. Empty means the root.
    pub path: String,
    pub compose: Vec<String>,
    pub jaco: Option<String>,
    pub profiles: Vec<String>,
    pub env_files: Vec<String>,
    pub strict: bool,
    pub routes_from_labels: bool,
}

/// The wait of a follow until its branch has what runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowHold {
    pub cause: String,
    /// The head when the hold began.
    pub head: Option<String>,
    /// The difference that the last check has found.
    pub difference: Option<Fault>,
    /// The time since which a newer commit waits.
    pub behind_since: Option<WallMs>,
}

/// The work that a follow must still do for the newest commit of its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowDuty {
    /// Treat it as a new commit.
    Check,
    /// Apply it now, even if it has been tried.
    Apply,
}

/// The reason why a commit does not run, and is not tried again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The files of the commit have caused the failure.
    Failed(Fault),
    /// A person can approve or apply it.
    Blocked(Fault),
}

/// An error that may pass by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowOutage {
    pub fault: Fault,
    pub since: WallMs,
}

impl Follow {
    /// The shortest interval between polls.
    pub const EVERY_MIN: Millis = Millis::secs(10);
    /// The time after which an outage, or a hold of a newer commit, needs a person.
    pub const STUCK_AFTER: Millis = Millis::secs(30 * 60);

    /// Returns the author of a follow's changes. No token can have this name.
    pub fn identity_of(deployment: &DeploymentName) -> Identity {
        Identity::new(format!("follow:{deployment}"))
    }

    /// Returns what people have allowed the commit with this result, which may be nothing.
    pub fn approval_of(&self, result: &str) -> Approval {
        match &self.approval {
            Some(approval) if approval.result == result => approval.clone(),
            Some(_) | None => Approval { result: result.to_owned(), ..Approval::default() },
        }
    }

    /// Returns the first digits of a commit's id, as git shows them.
    pub fn short_commit(commit: &str) -> &str {
        commit.get(..7).unwrap_or(commit)
    }
}

impl FollowSettings {
    /// Returns its items in the content store.
    pub fn secrets(&self) -> [&ContentId; 2] {
        [&self.source.login, &self.values]
    }
}
