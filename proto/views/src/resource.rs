//! The uploaded files of a project, and the choice of its volumes.

use jaco_model::ContentId;
use jaco_model::view::{EngineImage, Login, PathKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The files, images and credentials on the caller's machine that the manifest refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProjectFiles {
    /// Absolute path of the project directory.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// Identifies the caller's boot and PID namespace, so that the daemon can detect whether the
    /// directory is on its own host.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host_id: String,
    /// The name that docker compose gives the project.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub compose_name: String,
    /// The mounted paths.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, PathKind>,
    /// The real path of each mounted path that leads through a symbolic link. The project directory
    /// is the empty path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    /// The uploads, by names such as `./nginx.conf` and `secret db_password`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub content: BTreeMap<String, ContentId>,
    /// The secrets and configs whose files are executable, by their names in `content`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub executables: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeChoice>,
    /// The images in the caller's engine, by reference. Uploads are in `content`, by image id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, EngineImage>,
    /// For an image that was built for several architectures, the references of the other builds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variants: Option<BTreeMap<String, Vec<String>>>,
    /// The caller's credentials for the registries of the images.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logins: Vec<Login>,
    /// The `proxies` of the caller's Docker, by variables such as `HTTP_PROXY`. A service gets them
    /// when its containers are replaced for another reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub proxies: BTreeMap<String, jaco_model::spec::SecretText>,
    /// Gives `proxies` to every service, even if that alone replaces its containers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub renew_proxies: bool,
    /// The files are those of a follow. This changes only the advice in errors.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub followed: bool,
}

/// The caller's choice for data that exists before an apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeChoice {
    /// Adopt the volumes that docker compose created.
    Adopt,
    /// Create new volumes and leave the existing ones untouched.
    New,
    /// Bind project paths from the caller's directory, even if their data was elsewhere.
    Rebind,
    /// Both `new` and `rebind`. This also binds a path on a node from which its data was moved.
    RebindNew,
}

impl ProjectFiles {
    /// Returns true if the caller has passed `--new-volumes`.
    pub fn has_new_volumes(&self) -> bool {
        self.volumes.is_some_and(VolumeChoice::has_new_volumes)
    }

    /// Returns true if the caller has passed `--rebind`.
    pub fn rebinds(&self) -> bool {
        matches!(self.volumes, Some(VolumeChoice::Rebind | VolumeChoice::RebindNew))
    }
}

impl VolumeChoice {
    /// Returns true if it includes `--new-volumes`.
    pub fn has_new_volumes(self) -> bool {
        matches!(self, VolumeChoice::New | VolumeChoice::RebindNew)
    }
}
