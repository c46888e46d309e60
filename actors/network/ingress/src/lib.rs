//! The I/O side of the ingress: HTTP proxy and port balancer. They run in the proxy process
//! (`jaco-proxy`), and the decisions are in `jaco-ingress-core`.

#![deny(unsafe_code)]

mod bind_error;
mod holds;
mod http;
mod l4;
mod listen_addresses;
mod tcp_socket;

pub use bind_error::{listen_error, try_bind};
pub use holds::HoldCounts;
pub use http::{Config, Counts, DriverHandle, Error, Health, Limits, RouteWatcher};
pub use http::{Durations, RequestCounts, RouteStats, StatsReader, StatsSnapshot};
pub use l4::{Flow, L4, L4Error, PortCounts, PortStore};
pub use listen_addresses::ListenHost;
