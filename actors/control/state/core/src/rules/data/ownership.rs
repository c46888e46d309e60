//! Ownership of data: what a replica writes to, and when a run would be a second server on it.
//!
//! `jaco_queries::Claim` judges containers by these mounts. Tested by `tests/state/data/ownership.rs`.

mod mounts;
mod second_server;

pub use mounts::{DataMount, DataUser};
