//! Byte formats: log entries, snapshots, and the messages to peers and to the volume agent.
//!
//! These are pure functions over bytes, independent of command types, files and sockets. An unknown
//! format is always a typed error and never skipped.

#![forbid(unsafe_code)]

pub mod agent;
mod entry;
mod error;
mod pb;
pub mod peer;
mod reader;
mod snapshot;

pub use entry::{ENTRY_FORMAT, EntryHeader, decode_entry, encode_entry};
pub use error::Error;
pub use snapshot::{
    SNAPSHOT_FORMAT, Section, Snapshot, SnapshotHeader, decode_snapshot, encode_snapshot,
    verify_snapshot,
};
