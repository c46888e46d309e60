//! The observations of a node about the data of a container: its writable mounts, and the ways in
//! which its programs keep writes off them.

use serde::{Deserialize, Serialize};

/// A volume or host path that the engine has mounted for writing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WritableMount {
    /// The path in the container.
    pub target: String,
    /// The engine's name of the volume, with the number of its copy, or the absolute host path.
    pub source: String,
}

/// A reason why a copy of a container's mounts lacks writes that its programs have acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Volatility {
    /// Redis or Valkey has no append-only file (AOF), and so writes only a snapshot now and then.
    NoAppendOnlyFile,
    /// A SQLite database is mounted as a single file at this path. Its journal or WAL is beside it,
    /// in the container's own layer.
    SqliteJournal(String),
    /// PostgreSQL does not flush its writes, so a power cut can corrupt it.
    FsyncOff,
    /// PostgreSQL empties these tables at each recovery, and so at a promotion.
    UnloggedTables,
    /// PostgreSQL has a permanent replication slot, such as a logical one. No base backup has it.
    ReplicationSlot,
}
