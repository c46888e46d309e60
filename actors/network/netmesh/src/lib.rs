//! Mesh driver: executes the core's operations on WireGuard, links, routes and the probe socket.
//!
//! It uses the kernel's WireGuard if available, and otherwise a [`helper`] process of the same
//! binary. The desired configuration and all retries are decided by `jaco-netmesh-core`.

#![deny(unsafe_code)]

mod driver;
mod error;
pub mod helper;
mod host_prefixes;
mod kernel;
mod keys;
mod links;
mod monitor;
mod probe_socket;
mod sysctls;
mod tunnel;
mod userspace;

pub use driver::{Config, DriverHandle, HelperCommand};
pub use error::Error;
pub use host_prefixes::host_networks;
pub use links::{Link, link};
