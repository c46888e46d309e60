//! The daemon's SSH client, for backup targets and git servers. Their tests cover it.
//!
//! Callers set their own timeouts. The command line uses the system's `ssh` instead.

#![forbid(unsafe_code)]

mod connection;
mod error;
mod host_key;
mod identity;

pub use connection::{Account, Connection};
pub use error::Error;
pub use host_key::Pin;
pub use identity::Identity;
