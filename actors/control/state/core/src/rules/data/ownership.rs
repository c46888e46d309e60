//! Ownership of data: which containers may write to one volume or host path at the same time.
//!
//! Nodes apply the rule before each start, and the API applies it before each apply.
//!
//! Tested by `tests/state/ownership.rs`.

mod claim;
mod mounts;
mod recording;
mod second_server;

pub use claim::{Access, Claim, Overlap};
pub use mounts::{DataMount, DataUser, SHARE_LABEL, Writer};
