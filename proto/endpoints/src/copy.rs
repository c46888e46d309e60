//! The messages of a copy session, and the rules of `docker cp` for its paths.
//!
//! The side that receives the files applies the rules: the node for an upload, the client for a
//! download.

use jaco_model::{ErrorCode, Fault};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A copy into or out of a container. A relative `path` starts at the container's root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "direction", deny_unknown_fields)]
pub enum CopyRequest {
    /// The node describes the source on channel 3, and then sends a tar archive on channel 1.
    Download {
        path: String,
        /// Copies the target of `path` if that is a symbolic link.
        #[serde(default)]
        follow_link: bool,
    },
    /// The node describes the target on channel 3. The client then sends a tar archive on channel 0,
    /// and its end.
    Upload { path: String, source: CopySource },
}

/// The thing that is copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum CopySource {
    /// Anything but a directory.
    File {
        name: String,
    },
    Directory {
        name: String,
    },
    /// The entries of a directory, written `dir/.`.
    Contents,
    /// The entries of an archive that the user supplies.
    Archive,
}

/// The form in which a node expects the archive of an upload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTarget {
    /// The directory of the container in which the archive is unpacked.
    pub directory: String,
    /// The name of the source in the archive. Without one, the archive has only its entries.
    pub name: Option<String>,
    /// A name under which each file can be sent, followed by a hard link with its real name. A file
    /// is then replaced only by a whole one. The node removes this name afterwards.
    pub staging: Option<String>,
    /// Names that the archive must not write to, because the container would not see the files.
    pub unreachable: Vec<String>,
}

/// The type of what is at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    Missing,
    /// Anything but a directory.
    File,
    Directory,
}

impl CopySource {
    /// Describes the source that the user wrote as `path`.
    pub fn new(path: &str, is_directory: bool) -> CopySource {
        match path.trim_end_matches('/').rsplit('/').next().unwrap_or_default() {
            "" | "." | ".." => CopySource::Contents,
            name if is_directory => CopySource::Directory { name: name.to_owned() },
            name => CopySource::File { name: name.to_owned() },
        }
    }

    /// Returns the name that the source gets within `destination`, or `None` if the source becomes
    /// `destination` itself.
    pub fn name_within(&self, destination: &str, found: PathKind) -> Result<Option<&str>, Fault> {
        use CopySource::{Archive, Directory, File};
        let needs_directory = match self {
            File { .. } => names_directory(destination),
            other => *other == Archive,
        };
        match (self, found) {
            (File { name } | Directory { name }, PathKind::Directory) => Ok(Some(name)),
            (_, PathKind::Missing) if needs_directory => Err(no_such_directory(destination)),
            (_, PathKind::File) if needs_directory => {
                Err(Fault::new(ErrorCode::Conflict, format!("{destination} is not a directory")))
            }
            _ => self.check_replaces(destination, found).map(|()| None),
        }
    }

    /// Fails if a directory would replace a file, or a file a directory.
    pub fn check_replaces(&self, target: &str, found: PathKind) -> Result<(), Fault> {
        let message = match (self.is_file(), found) {
            (true, PathKind::Directory) => format!("a file cannot replace the directory {target}"),
            (false, PathKind::File) => format!("a directory cannot replace the file {target}"),
            _ => return Ok(()),
        };
        Err(Fault::new(ErrorCode::Conflict, message))
    }

    pub fn is_file(&self) -> bool {
        matches!(self, CopySource::File { .. })
    }
}

/// Returns true if the form of a path demands a directory. A link at its end is then followed.
pub fn names_directory(path: &str) -> bool {
    matches!(path.rsplit('/').next(), Some("" | "." | ".."))
}

/// Returns the error for a missing directory on the receiving side.
pub fn no_such_directory(path: &str) -> Fault {
    Fault::new(ErrorCode::NotFound, format!("the directory {path} does not exist; create it first"))
}

#[cfg(test)]
mod tests {
    use super::PathKind::{Directory, File, Missing};
    use super::*;

    #[test]
    fn paths_mean_what_they_mean_to_docker_cp() {
        let cases = [
            ("a/file", "to", Missing, "to"),
            ("a/file", "to", File, "to"),
            ("a/file", "to", Directory, "to/file"),
            ("a/file", "to/", Missing, "the directory to/ does not exist; create it first"),
            ("a/file", "to/.", File, "to/. is not a directory"),
            ("a/dir", "to", Missing, "to"),
            ("a/dir", "to/", Missing, "to/"),
            ("a/dir", "to", File, "a directory cannot replace the file to"),
            ("a/dir", "to", Directory, "to/dir"),
            ("a/dir//", "to", Directory, "to/dir"),
            ("a/dir/.", "to", Directory, "to"),
            ("a/dir/./", "to", Missing, "to"),
            ("a/dir/..", "to", Directory, "to"),
            (".", "to", File, "a directory cannot replace the file to"),
            ("/", "to", Directory, "to"),
            ("-", "to", Directory, "to"),
            ("-", "to", Missing, "the directory to does not exist; create it first"),
            ("-", "to", File, "to is not a directory"),
        ];
        for (path, destination, found, expected) in cases {
            let source = match path {
                "-" => CopySource::Archive,
                _ => CopySource::new(path, !path.ends_with("file")),
            };
            let outcome = match source.name_within(destination, found) {
                Ok(Some(name)) => format!("{destination}/{name}"),
                Ok(None) => destination.to_owned(),
                Err(fault) => fault.message,
            };
            assert_eq!(outcome, expected, "{path} to {destination}, which is {found:?}");
        }
    }
}
