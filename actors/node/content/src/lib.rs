//! The content store: project files, configs, secrets and images, outside the raft log (ADR 0029).
//!
//! Content is cut into chunks, encrypted with the cluster's data key, and named by a keyed digest.
//! The replicated state holds only these names. A node fetches what it lacks from its peers, and
//! unpacks it for the containers that mount it.

#![forbid(unsafe_code)]

mod archive;
mod bound_files;
mod calls;
mod cipher;
mod claims;
mod disk;
mod error;
mod keyring;
mod keys;
mod local;
mod mounts;
mod policy;
mod prefetch;
mod prefixes;
mod ranges;
mod reconcile;
mod store;
#[cfg(test)]
mod tests;
mod transfer;
mod unsynced;
mod uploads;
mod writes;

pub use archive::unpack_as_caller;
pub use disk::{Inventory, check_space, room};
pub use error::Error;
pub use local::Local;
pub use mounts::wipe;
pub use prefetch::Prefetch;
pub use ranges::RangeReader;
pub use store::{Cluster, Store};
pub use uploads::ChunkOwner;
