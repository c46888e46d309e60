//! Decides when a followed git branch is polled, fetched and checked. It acts only on the leader.
//!
//! The core keeps only timers and operations in progress. The outcome of each check is in the
//! replicated state, whose `apply/follow.rs` has the transitions, so a new leader just polls again.
//!
//! Tested by `tests/follow`, together with those transitions, and by the simulator.

#![forbid(unsafe_code)]

mod effect;
mod input;
mod settings;

mod branch;
mod checker;
mod core;
mod turn;

pub use crate::core::FollowCore;
pub use effect::Effect;
pub use input::Input;
