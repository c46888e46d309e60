//! The I/O side of the ingress: HTTP proxy, port balancer and ACME client. The decisions are in
//! `jaco-ingress-core`.

#![deny(unsafe_code)]

pub mod acme;
mod hold;
mod http;
mod l4;

pub use http::{Config, Counts, Driver, DriverHandle, Error, Health, Limits};
pub use http::{Durations, Meters, Reading, RequestCounts, RouteReading};
pub use l4::{L4, L4Error, PortCounts, PortMeters};

use jaco_ingress_core::SocketFault;
use std::io;

/// Converts a bind error for the core.
//~ listen_error
pub fn socket_fault(error: &io::Error) -> SocketFault {
    SocketFault { is_taken: error.kind() == io::ErrorKind::AddrInUse, why: error.to_string() }
}
