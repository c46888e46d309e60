//! Requests and answers about images and registries.

use crate::spec::SecretText;
use crate::{ContentId, WallMs};
use serde::{Deserialize, Serialize};

/// An image in one engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EngineImage {
    /// The engine's id for it.
    pub id: String,
    /// Each `repository@digest` that the engine knows it by.
    pub repo_digests: Vec<String>,
    /// Its architecture, such as `amd64`.
    pub arch: String,
    /// Its size in bytes.
    pub size: u64,
    /// The time of its last build or `docker tag`. The classic store has none after a load or a pull.
    pub tagged_at: Option<WallMs>,
}

/// A credential with its secret. Body of `POST /v1/registries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// `host[:port][/namespace…]`.
    pub registry: String,
    /// The user, or [`Login::TOKEN_USER`].
    pub username: String,
    /// The password or token.
    pub secret: SecretText,
}

impl Login {
    /// The user name by which Docker marks an identity token.
    pub const TOKEN_USER: &str = "<token>";
}

/// A stored credential, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialView {
    /// `host[:port][/namespace…]`.
    pub registry: String,
    /// The user.
    pub username: String,
    /// The only deployment that uses it.
    pub deployment: Option<String>,
    /// RFC 3339.
    pub updated_at: String,
}

/// Body of `POST /v1/images`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PushRequest {
    /// An image in the node's engine.
    Engine {
        /// Its name there.
        reference: String,
        /// The id that it must have.
        id: Option<String>,
    },
    /// All images in an uploaded archive.
    Archive(ContentId),
}

/// One reference of a stored image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageView {
    /// Its name; `<none>` if that has moved to another image.
    pub reference: String,
    /// The digest by which revisions pin it.
    pub digest: String,
    /// Its size.
    pub size_bytes: u64,
    /// The nodes that answer and have all of it in their content store.
    pub nodes: Vec<String>,
    /// The deployments with a kept revision that runs it.
    pub used_by: Vec<String>,
}

/// Body of `POST /v1/images/prune`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PruneRequest {
    /// Also pushed images that still have a name.
    pub all_unused: bool,
    /// Only images stored before this time, in milliseconds since the Unix epoch.
    pub before: Option<u64>,
    /// Remove nothing.
    pub dry_run: bool,
}

/// Answer of a removal of images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrunedView {
    /// Their digests.
    pub removed: Vec<String>,
    /// The sum of their sizes. Layers that other images share stay.
    pub freed_bytes: u64,
}
