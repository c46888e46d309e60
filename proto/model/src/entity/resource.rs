//! Secrets, configs and networks that are made by a command and not by a manifest.

use crate::spec::ObjectKind;
use crate::{ContentId, DeploymentName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The full name of a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectKey {
    /// Secret or config.
    pub kind: ObjectKind,
    /// The name that manifests use.
    pub name: String,
    /// The only deployment that sees it; `None` is all.
    pub deployment: Option<DeploymentName>,
}

/// The newest version of a secret or config. Revisions hold on to older ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// Its full name.
    pub key: ObjectKey,
    /// Counts its values, from 1.
    pub version: u32,
    /// Its value in the content store.
    pub content: ContentId,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// The time of version 1.
    pub created_at: WallMs,
    /// The time of this version.
    pub updated_at: WallMs,
}

/// A network of the cluster from `jaco network create`. One that is only used needs no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterNetwork {
    /// The name that manifests use.
    pub name: String,
    /// Neither a way out nor a way in.
    #[serde(default)]
    pub internal: bool,
    /// User labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}
