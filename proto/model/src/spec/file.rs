//! Files that reach a container through the content store.

use crate::{ContentId, DeploymentName};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum size of a secret or config, in bytes.
pub const OBJECT_MAX: usize = 512 << 10;

/// The kind of a named value that services mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectKind {
    /// Never shown, and unpacked into memory only.
    Secret,
    /// Shown on request.
    Config,
}

impl ObjectKind {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            ObjectKind::Secret => "secret",
            ObjectKind::Config => "config",
        }
    }
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A file or directory from the content store, available on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMount {
    pub source: FileSource,
    /// The pinned version; empty until the daemon has pinned it.
    pub content: ContentId,
    /// Absolute path in the container.
    pub target: String,
    pub read_only: bool,
}

impl FileMount {
    /// Returns the name under which a node records its copy of a project file once a container has
    /// written to it. The `@` keeps it apart from the names of the engine's volumes.
    pub fn copy_name(&self, deployment: &DeploymentName) -> Option<String> {
        let path = self.source.project_path()?;
        let version: String = self.content.as_str().chars().take(12).collect();
        Some(format!("jaco_{deployment}_{}@{version}", path.replace('/', ":")))
    }
}

/// The host's ids of a container's root, which differ from 0 on an engine with `userns-remap`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdShift {
    pub uid: u32,
    pub gid: u32,
}

/// The origin of a mounted file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileSource {
    /// A path relative to the compose file. The content is a tar archive.
    Project(String),
    /// A secret or config. The content is its value.
    Object(ObjectRef),
}

/// A secret or config as one service mounts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRef {
    pub kind: ObjectKind,
    /// The compose key, or the name of an external one.
    pub name: String,
    /// True if created by `jaco secret|config create` rather than uploaded with the apply.
    pub external: bool,
    /// Owner of the file.
    pub uid: u32,
    /// Group of the file.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

impl FileSource {
    /// Returns the path relative to the compose file, for a project file.
    pub fn project_path(&self) -> Option<&str> {
        let FileSource::Project(path) = self else { return None };
        Some(path)
    }

    /// The secret or config, if it is an external one.
    pub fn external(&self) -> Option<&ObjectRef> {
        match self {
            FileSource::Object(object) if object.external => Some(object),
            FileSource::Object(_) | FileSource::Project(_) => None,
        }
    }
}

/// `./nginx.conf` or `secret db_password`: the name in plans, errors and apply requests.
impl fmt::Display for FileSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileSource::Project(path) => write!(f, "./{path}"),
            FileSource::Object(object) => write!(f, "{} {}", object.kind, object.name),
        }
    }
}
