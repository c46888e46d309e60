//! Images in the content store, and credentials for registries.

use crate::{ContentId, DeploymentName, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An image that nodes can load without a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredImage {
    /// The digest by which revisions pin it.
    pub digest: String,
    /// True if `digest` is an engine image id rather than a registry digest.
    pub local: bool,
    /// Canonical references that point to the image. Each belongs to one image at a time.
    pub references: BTreeSet<String>,
    /// The archive, in `docker save` format.
    pub content: ContentId,
    /// Size in bytes, as reported by the engine.
    pub size: u64,
    /// Architecture, such as `amd64`.
    pub arch: String,
    /// True if a user pushed the image. It then takes precedence over the registry and is kept
    /// while it has a reference.
    pub pushed: bool,
    /// The time at which it was last stored.
    pub stored_at: WallMs,
    /// Set if a token for this deployment stored the image. It then has no reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentName>,
}

/// The registry and deployment that a credential applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CredentialKey {
    /// Restricts the credential to one deployment; `None` means all.
    #[serde(default)]
    pub deployment: Option<DeploymentName>,
    /// `host[:port][/namespace…]`.
    pub registry: String,
}

/// A stored credential for a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub key: CredentialKey,
    pub username: String,
    /// The password or token in the content store.
    pub content: ContentId,
    pub updated_at: WallMs,
}
