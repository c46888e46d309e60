//! Everything that makes this machine a node, or inspects it as one.
//!
//! Only this crate links both the command line and the daemon. The client form lacks it (ADR 0047).

#![forbid(unsafe_code)]

mod checks;
mod follow_agent;
mod install;
#[cfg(test)]
#[expect(dead_code, reason = "this crate checks only a part of one list")]
#[path = "../../tests/interface/mod.rs"]
mod interface;
#[cfg(test)]
#[expect(dead_code, reason = "this crate only prints its documents")]
#[path = "../../tests/interface/json/mod.rs"]
mod json_interface;
mod linux;
#[cfg(test)]
mod tests;
mod verbs;

#[cfg(target_env = "gnu")]
pub use jaco_daemon::restrict_name_lookup;
pub use linux::Linux;
