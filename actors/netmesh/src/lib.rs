//! Mesh driver: executes the core's operations on WireGuard, links, routes and the probe socket.
//!
//! It uses the kernel's WireGuard if available, and otherwise a [`helper`] process of the same
//! binary. The desired configuration and all retries are decided by `jaco-netmesh-core`.

#![deny(unsafe_code)]

mod driver;
mod error;
mod events;
pub mod helper;
mod kernel;
mod keys;
mod links;
mod pool;
mod probes;
mod sysctls;
mod tunnel;
mod userspace;

pub use driver::{Config, Driver, DriverHandle, HelperCommand};
pub use error::Error;
pub use links::{Link, link};
pub use pool::in_use;
