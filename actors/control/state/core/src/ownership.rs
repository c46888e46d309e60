//! Ownership of data: which containers may write to one volume or host path at the same time, and
//! on which nodes a service's data is.
//!
//! Nodes apply the rule before each start, and the API applies it before each apply.
//!
//! Tested by `tests/state/ownership.rs`.

mod claim;
mod location;
mod mounts;
mod second_server;

pub use claim::{Access, Claim, Overlap};
pub use location::{FolderHolder, data_locations, folder_holders};
pub use mounts::{DataMount, DataUser, SHARE_LABEL, Writer, is_nested};
pub(crate) use mounts::{holds_data, is_specific_data};
