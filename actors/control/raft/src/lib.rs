//! Durable raft storage of one node: identity marker, log database and snapshot files.
//!
//! ```text
//! data_dir/
//!   node/id                        identity marker; written last, so it commits the bootstrap
//!   raft/log.redb                  entries, hard state, members, snapshot pointer
//!   raft/snap-<index>-<term>.snap  the newest two
//!   raft.new/                      staging directory of an unfinished bootstrap
//! ```
//!
//! Batches are atomic and every value has a checksum. Damage is reported as an error and never
//! repaired by dropping entries. `jaco-raft-core` decides what to write.

#![forbid(unsafe_code)]

mod disk;
mod error;

mod codec;
mod files;
mod log_database;
mod marker;

mod bootstrap;
mod persister;
mod store;

pub use disk::{Disk, HostDisk, Lock, Space};
pub use error::Error;
pub use marker::Marker;
pub use persister::Persister;
pub use redb::StorageBackend;
pub use store::{Loaded, Store, check_formats, last_own_snapshot};
