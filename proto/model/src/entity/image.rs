//! Images in the content store, and credentials for registries.

use crate::{ContentId, DeploymentName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An image that nodes can load without a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredImage {
    /// The digest by which revisions pin it.
    pub digest: String,
    /// The digest is an engine's image id, which no registry knows.
    pub local: bool,
    /// The canonical references that stand for it. Each belongs to one image at a time.
    pub references: BTreeSet<String>,
    /// Its archive, as `docker save` writes it.
    pub content: ContentId,
    /// Its size in bytes, as its engine told it.
    pub size: u64,
    /// Its architecture, such as `amd64`.
    pub arch: String,
    /// A user pushed it, so it goes before the registry and stays while it has a reference.
    pub pushed: bool,
    /// The time at which it was last stored.
    pub stored_at: WallMs,
}

/// The images and the deployments that a credential is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CredentialKey {
    /// The only deployment that uses it; `None` is all.
    #[serde(default)]
    pub deployment: Option<DeploymentName>,
    /// `host[:port][/namespace…]`.
    pub registry: String,
}

/// A stored credential for a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// Its scope.
    pub key: CredentialKey,
    /// The user.
    pub username: String,
    /// The password or token in the content store.
    pub content: ContentId,
    /// The time of its last change.
    pub updated_at: WallMs,
}
