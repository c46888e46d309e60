//! The response to the deletion of a deployment.

use super::{VolumeView, Warning, WorkView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Response to `delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedView {
    pub deployment: String,
    /// False while the removal is in progress.
    pub deleted: bool,
    /// Volumes that are removed with the deployment.
    pub volumes_removed: Vec<String>,
    /// Adopted volumes, which stay although the removal of volumes was requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes_kept: Vec<VolumeView>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The work other than replicas that the request ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The nodes that have yet to remove containers or volumes. With `deleted`, they are down, and do
    /// so when they are back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_hosts: Vec<String>,
    /// Host directories with its data, which stay although the removal of volumes was requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories_kept: Vec<DirectoryView>,
    /// The time until which the removed data can be recovered. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired_until: Option<String>,
    /// The command that recovers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_command: Option<String>,
    /// Sentences about the data that has another fate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A directory of a host.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct DirectoryView {
    pub host: String,
    pub path: String,
}
