//! Read-only queries over the state.

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod data;
pub(crate) mod deploy;
pub(crate) mod follow;
pub(crate) mod jobs;
pub(crate) mod traffic;
