//! DNS responder and forwarder driver.
//!
//! Opens the sockets that the DNS core requests, on a dedicated thread, and passes messages between
//! them, the zones and the upstream resolvers. Answers, limits and reply validation are decided in
//! `jaco-dns-core`. ADR 0019 explains why no DNS server library is used.

#![forbid(unsafe_code)]

mod counters;
mod driver;
mod forwarder;
mod handler;
mod sockets;
mod tcp;
mod udp;
mod upstream_client;
mod upstreams;

pub use counters::{Counts, UpstreamView};
pub use driver::{Config, DriverHandle, Error};
pub use jaco_dns_core::{Transport, respond_locally};
pub use sockets::GatewayStore;
