//! The driver of the follow core: it polls and fetches branches, and runs the agents that read them.
//!
//! The daemon never opens a pack. Tested by the labs of `jaco follow`.

#![forbid(unsafe_code)]

mod agent;
mod driver;
mod remote;

pub use driver::Driver;
pub use remote::reach_branch;
