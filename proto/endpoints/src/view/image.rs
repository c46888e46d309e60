//! Requests and responses for images and registries.

use jaco_model::ContentId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A stored credential, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CredentialView {
    /// `host[:port][/namespace…]`.
    pub registry: String,
    pub username: String,
    /// Set if the credential is restricted to one deployment.
    pub deployment: Option<String>,
    /// RFC 3339.
    pub updated_at: String,
}

/// Body of `POST /v1/images`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PushRequest {
    /// An image in the node's engine.
    Engine {
        reference: String,
        /// The expected image id.
        id: Option<String>,
    },
    /// All images in an uploaded archive.
    Archive(ContentId),
    /// The uploaded output of `docker save <id>`, which has no name. The cluster keeps it as it is.
    Unnamed {
        /// The name to give the image.
        reference: String,
        content: ContentId,
    },
}

/// One reference of a stored image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageView {
    /// `<none>` if the reference has moved to another image.
    pub reference: String,
    /// The digest by which revisions pin it.
    pub digest: String,
    pub size_bytes: u64,
    /// Reachable nodes that have the complete image in their content store.
    pub nodes: Vec<String>,
    /// Deployments with a retained revision that uses the image.
    pub used_by: Vec<String>,
}

/// Body of `POST /v1/images/prune`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PruneRequest {
    /// Also remove pushed images that still have a name.
    pub all_unused: bool,
    /// Only images stored before this time, in milliseconds since the Unix epoch.
    pub before: Option<u64>,
    /// Only report what would be removed.
    pub dry_run: bool,
}

/// Response to removing or pruning images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrunedView {
    /// Digests of the removed images.
    pub removed: Vec<String>,
    /// The sum of their sizes. Layers shared with other images are kept.
    pub freed_bytes: u64,
}
