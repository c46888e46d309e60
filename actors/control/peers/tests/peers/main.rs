//! Tests of the transport and the join client on loopback.

#![expect(clippy::unwrap_used, reason = "a test helper fails by panicking")]

mod admission;
mod handshakes;
mod hostile;
mod join;
mod keys;
mod releases;
mod rpc;
mod streams;
mod support;
mod transport;
