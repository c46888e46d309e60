//! Tests of the responder on loopback sockets, with mock upstream resolvers.

#![expect(clippy::unwrap_used, reason = "a test helper fails by panicking")]

mod forwarding;
mod listening;
mod loops;
mod tcp;
mod udp;
mod world;
