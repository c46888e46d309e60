//! The identity of a piece of data, and the text under which it is stored and sent.
//!
//! Records and messages name data by a string. Only this file reads a kind from such a string.

use crate::ReplicaId;
use crate::entity::Part;

/// A piece of data. Each node can have its own piece of the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataSource {
    /// A volume of the engine. `name` lacks the number of a copy.
    Volume { name: String, is_external: bool },
    /// The anonymous volumes of a replica.
    Anonymous(ReplicaId),
    /// An absolute host path in normal form, also if a named volume binds it. It may be a single
    /// file, which only the agents on its node treat differently.
    Directory(String),
    /// A node's copy of an uploaded project file, by its [`crate::spec::FileMount::copy_name`].
    File(String),
}

impl DataSource {
    /// Parses the stored name of a volume or a host path. An anonymous volume is stored under its
    /// name in the engine, and so parses as a volume.
    pub fn parse(name: &str) -> DataSource {
        // No volume name contains a slash.
        if name.starts_with('/') {
            DataSource::Directory(name.to_owned())
        } else {
            DataSource::Volume { name: name.to_owned(), is_external: false }
        }
    }

    /// Parses the key of a volume's record, which has a project path if it is of a written file.
    pub(crate) fn written_path(key: &str) -> Option<&str> {
        key.strip_prefix("./")
    }

    /// Returns the name under which the copies of a part are stored. The runtime names an anonymous
    /// volume alike.
    pub fn copy_name(&self, part: &Part) -> String {
        match self {
            DataSource::Volume { name, .. }
            | DataSource::Directory(name)
            | DataSource::File(name) => name.clone(),
            DataSource::Anonymous(replica) => {
                let digest = blake3::hash(part.target.as_bytes()).to_hex();
                format!("jaco_{replica}_{}", &digest[..12])
            }
        }
    }

    /// Returns the path of a host directory.
    pub fn directory(&self) -> Option<&str> {
        let DataSource::Directory(path) = self else { return None };
        Some(path)
    }

    pub fn is_directory(&self) -> bool {
        matches!(self, DataSource::Directory(_))
    }

    pub fn is_anonymous(&self) -> bool {
        matches!(self, DataSource::Anonymous(_))
    }
}
