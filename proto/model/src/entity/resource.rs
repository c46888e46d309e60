//! Secrets, configs and networks that are created by a command rather than a manifest.

use crate::spec::ObjectKind;
use crate::{ContentId, DeploymentName, Revision, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The full name of a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectKey {
    pub kind: ObjectKind,
    /// The name that manifests use.
    pub name: String,
    /// Restricts the object to one deployment; `None` means all.
    pub deployment: Option<DeploymentName>,
}

/// The latest version of a secret or config. Revisions may still refer to older content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    pub key: ObjectKey,
    /// Starts at 1 and is incremented by each rotation.
    pub version: u32,
    /// The value in the content store.
    pub content: ContentId,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The time of version 1.
    pub created_at: WallMs,
    /// The time of this version.
    pub updated_at: WallMs,
    /// The numbers of the earlier versions that revisions mounted at the last rotation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<ContentId, u32>,
}

impl Object {
    /// The placeholder for an earlier version whose number is not recorded.
    pub const UNKNOWN_VERSION: u32 = 0;

    /// Returns the number of the version with this content.
    pub fn version_of(&self, content: &ContentId) -> u32 {
        if *content == self.content {
            self.version
        } else {
            self.earlier.get(content).copied().unwrap_or(Object::UNKNOWN_VERSION)
        }
    }
}

/// A deployment whose current revision mounts a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectUser {
    pub deployment: DeploymentName,
    /// The current revision.
    pub revision: Revision,
    /// The versions in that revision and in the deployment's instances.
    pub versions: BTreeSet<u32>,
}

/// A cluster-owned network from `jaco network create`. A network that manifests merely refer to
/// needs no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterNetwork {
    /// The name that manifests use.
    pub name: String,
    /// True if the network has no external connectivity in either direction.
    #[serde(default)]
    pub internal: bool,
    /// User labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}
