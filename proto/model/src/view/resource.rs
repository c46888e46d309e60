//! Requests and answers about content, project files, secrets, configs and networks of the cluster.

use crate::ContentId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Body of `POST /v1/content`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentRequest {
    /// Its chunks in order, from `POST /v1/content/chunks`.
    pub chunks: Vec<ContentId>,
}

/// Answer of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentView {
    /// The keyed digest of the upload.
    pub id: ContentId,
}

/// The kind of file at a path of the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathKind {
    /// Nothing.
    Missing,
    /// A directory without entries.
    EmptyDir,
    /// A directory with entries.
    NonEmptyDir,
    /// A regular file of this many bytes.
    File(u64),
    /// A socket, a device, or something that cannot be read.
    Other,
}

/// The caller's project directory and Docker, as far as the documents refer to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ProjectFiles {
    /// Its absolute path.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// The caller's boot and PID namespace, which tell whether the directory is on the daemon's host.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host_id: String,
    /// The name that docker compose gives the project.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub compose_name: String,
    /// The mounted paths.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, PathKind>,
    /// The uploads, by names such as `./nginx.conf` and `secret db_password`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub content: BTreeMap<String, ContentId>,
    /// The caller's decision about data that exists already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeChoice>,
    /// The images in the caller's engine, by reference. An uploaded one is in `content` under its id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, super::EngineImage>,
    /// The caller's credentials for the registries of the images.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logins: Vec<super::Login>,
}

/// A decision about data from before an apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeChoice {
    /// Take over the volumes that docker compose left.
    Adopt,
    /// Leave them alone.
    New,
    /// Mount the project's paths from the caller's directory, wherever their data has been.
    Rebind,
}

/// Body of the calls that create and rotate a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectRequest {
    /// The uploaded value.
    pub content: ContentId,
    /// User labels, at creation.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// At a rotation, leave the deployments that use it until their next apply.
    #[serde(default)]
    pub no_roll: bool,
}

/// A secret or config, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectView {
    /// Its name.
    pub name: String,
    /// The only deployment that sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// Counts its values, from 1.
    pub version: u32,
    /// RFC 3339.
    pub created_at: String,
    /// RFC 3339.
    pub updated_at: String,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The deployments whose current revision mounts it.
    pub used_by: Vec<String>,
    /// The current revision of each of them.
    pub revisions: BTreeMap<String, u64>,
}

/// A network of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNetworkView {
    /// Its name.
    pub name: String,
    /// Neither a way out nor a way in.
    pub internal: bool,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The deployments that join it.
    pub deployments: Vec<String>,
    /// Its addresses on the nodes.
    pub blocks: Vec<String>,
}

/// Answer of a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedView {
    /// The name that is free again.
    pub name: String,
}
