//! Errors of the raft store.

use std::io;
use std::path::PathBuf;

/// A storage error. After any of them this node must not take part in consensus.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A stored value is damaged or inconsistent with another.
    #[error(
        "{} is corrupt: {what}, expected {expected}",
        path.display()
    )]
    StorageCorrupt {
        path: PathBuf,
        /// Description of the value found.
        what: String,
        expected: String,
    },
    /// A newer version wrote the file. It is intact and must not be modified.
    #[error(
        "{} was written by a newer version: it has format {found}, this one reads up to {supported}",
        path.display()
    )]
    NeedsNewer {
        path: PathBuf,
        found: u64,
        /// The newest format that this build reads.
        supported: u64,
    },
    /// A required file is missing.
    #[error(
        "{} is missing although {present} exists",
        missing.display()
    )]
    StorageIncomplete {
        missing: PathBuf,
        /// Description of the existing data that requires the file.
        present: &'static str,
    },
    /// A cluster was initialised or joined here before.
    #[error("{} already holds a member of a cluster", path.display())]
    AlreadyInitialized {
        /// The marker or raft directory found.
        path: PathBuf,
    },
    #[error("{} is in use by another process", path.display())]
    Locked { path: PathBuf },
    /// A file operation failed. The disk's content is unknown until the next start.
    #[error("cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A database operation failed. Its content is unknown until the next start.
    #[error("cannot {action} {}", path.display())]
    Database {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Box<redb::Error>,
    },
    /// A snapshot's header does not match its metadata or the marker.
    #[error("refused to store a snapshot that does not match its position: {reason}")]
    SnapshotMismatch { reason: String },
    /// All writes are rejected after one has failed.
    #[error("the store has stopped after an earlier failure")]
    Stopped,
}

impl Error {
    /// Returns a `map_err` adapter for I/O errors.
    pub(crate) fn io(
        action: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::Io { action, path, source }
    }
}
