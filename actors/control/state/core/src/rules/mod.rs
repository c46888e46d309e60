//! The rules: the queries that the state machine reaches.
//!
//! All nodes must get the same answers from them, whatever their versions. **An edit that changes
//! an answer needs a feature level**, even if the function looks like display code. A query that
//! the state machine does not reach belongs in `jaco-queries` or `jaco-reports` (ADR 0085).

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod data;
pub(crate) mod deploy;
pub(crate) mod follow;
pub(crate) mod jobs;
pub(crate) mod traffic;
