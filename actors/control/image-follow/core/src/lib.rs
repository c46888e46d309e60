//! Decides when the leader looks up followed image tags, and proposes the steps of their updates
//! (ADR 0084).
//!
//! The state machine decides what each step does. `jaco_images` asks the registries.
//!
//! Tested by `tests/image_follow` and by the simulator.

#![forbid(unsafe_code)]

mod effect;
mod input;
mod settings;

mod comparison;
mod core;
mod lookups;
mod watch;

pub use crate::core::ImageFollowCore;
pub use comparison::{Candidate, UsedPlatform};
pub use effect::{Effect, TagLookup};
pub use input::{FoundTag, Input};
