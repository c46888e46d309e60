//! Requests and responses for uploads, project files, secrets, configs and networks.

use super::WorkView;
use jaco_model::ContentId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Body of the requests that look for chunks and join them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ContentRequest {
    /// The ids of the chunks, in order. Each is the BLAKE3 digest of the chunk, in hex.
    pub chunks: Vec<ContentId>,
}

/// Response to an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContentView {
    /// The id of a chunk, or the keyed digest of a completed upload.
    pub id: ContentId,
}

/// A file, secret or config that a revision mounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MountedFileView {
    /// A name such as `./nginx.conf` or `secret db_password`.
    pub name: String,
    /// The keyed digest of the mounted version.
    pub content: ContentId,
    /// For an external secret or config, the keyed digest of its newest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<ContentId>,
}

/// A node's copy of an uploaded file that a container has written to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WrittenFileRow {
    pub deployment: String,
    /// The path in the project, such as `./users.txt`.
    pub path: String,
    pub host: String,
    /// The name for `volume rm`.
    pub volume: String,
    /// The replicas that mount this copy.
    pub replicas: Vec<String>,
}

/// Body of the requests that create and rotate a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectRequest {
    /// The uploaded value.
    pub content: ContentId,
    /// User labels; used only on creation.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// On rotation, deployments keep the old value until their next apply.
    #[serde(default)]
    pub no_roll: bool,
    /// On rotation, every retained revision gets the new value, so no rollback restores an old one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revoke: bool,
}

/// A secret or config, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectView {
    pub name: String,
    /// Set if the object is restricted to one deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// Starts at 1 and is incremented by each rotation.
    pub version: u32,
    /// RFC 3339.
    pub created_at: String,
    /// RFC 3339.
    pub updated_at: String,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The deployments whose current revision mounts it.
    pub used_by: Vec<String>,
    /// The current revision of each deployment in `used_by`.
    pub revisions: BTreeMap<String, u64>,
    /// The versions that each deployment in `used_by` mounts; 0 is an earlier one of unknown number.
    #[serde(default)]
    pub versions_in_use: BTreeMap<String, Vec<u32>>,
    /// After a rotation, the work other than replicas that it ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// After a rotation, its effect on visitors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// Body of `POST /v1/cluster/keys/reset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResetKeysRequest {
    /// Only list what would be lost.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response to `cluster reset-keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResetKeysView {
    /// False for a dry run.
    pub reset: bool,
    /// The content that is given up, such as `secret token` and `./site of shop`.
    pub lost: Vec<String>,
}

/// One line of `get networks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkView {
    /// Name in the engine.
    pub name: String,
    pub deployment: String,
    /// The node.
    pub host: String,
    /// The network's block on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet: Option<String>,
    /// Addresses in use.
    pub used: u32,
    /// Addresses that the block has for containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u32>,
}

/// A cluster-owned network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterNetworkView {
    pub name: String,
    /// True if the network has no external connectivity in either direction.
    pub internal: bool,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The deployments that join it.
    pub deployments: Vec<String>,
    /// The network's blocks on all nodes.
    pub blocks: Vec<String>,
}

/// Response to removing a named resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedView {
    pub name: String,
}
