//! The I/O side of the ingress: HTTP proxy and port balancer. The decisions are in
//! `jaco-ingress-core`.

#![deny(unsafe_code)]

mod hold;
mod http;
mod l4;
mod listen_addresses;
mod tcp_socket;

pub use http::{Config, Counts, DriverHandle, Error, Health, Limits};
pub use http::{Durations, RequestCounts, RouteStats, StatsReader, StatsSnapshot};
pub use l4::{L4, L4Error, PortCounts, PortStatsReader, PortStore};
pub use listen_addresses::ListenHost;

use jaco_ingress_core::ListenError;
use std::io;

/// Converts a bind error for the core.
pub fn listen_error(error: &io::Error) -> ListenError {
    ListenError {
        is_address_in_use: error.kind() == io::ErrorKind::AddrInUse,
        message: error.to_string(),
    }
}
