//! Decides when an incident begins and ends, and which alerts and heartbeats are due.
//!
//! The problems themselves are found by `problems.rs` of `jaco_why`.
//!
//! The leader turns the problems that last into incidents in the replicated state, sends their
//! alerts, and records each delivery there, so that its successor repeats none. A member without a
//! leader cannot write, and keeps the incident about that in memory.
//!
//! Tested by `tests/notify` and by the simulator.

#![forbid(unsafe_code)]

mod effect;
mod input;
mod settings;

mod channel;
mod consequences;
mod core;
mod heartbeat;
mod leader_losses;
mod leaderless;
mod promises;
mod tracker;

pub use crate::core::NotifyCore;
pub use effect::{Alert, Effect};
pub use input::{Audience, Input, Leader};
