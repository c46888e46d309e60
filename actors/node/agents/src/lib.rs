//! Starts agents: the containers in which JACO's binary reads or writes volumes, or reads a commit.
//!
//! The tasks of an agent and the answers to its requests are in `jaco-volumes` and `jaco-follow`.

#![forbid(unsafe_code)]

mod agents;
mod directory;
mod files;
mod worker;

pub use agents::{Agents, engine_fault};
pub use directory::{create_private, unusable};
pub use files::{AgentFile, AgentFiles};
pub use worker::Worker;
