//! The request that adds a backup target.

use jaco_model::spec::SecretText;
use jaco_model::view::TargetLogin;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Body of `POST /v1/backup-targets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddTargetRequest {
    pub name: String,
    /// `s3://BUCKET[/PREFIX][?endpoint=URL&region=R]`, `sftp://USER@HOST[:PORT]/PATH` or
    /// `dir://NODE/PATH`.
    pub url: String,
    /// The password of the backups. A new target without one gets a random one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    #[serde(default)]
    pub login: TargetLogin,
    /// The key that an SFTP server must have. Without it, the key that it presents is pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    /// False for credentials that cannot delete: no backup is forgotten. The target keeps that,
    /// whatever later requests say here.
    pub prune: bool,
    /// Forget backups again in a target that was added with `prune: false`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub resume_pruning: bool,
    /// Become the only cluster that writes to the target, although another one owns it.
    #[serde(default)]
    pub take_over: bool,
}
