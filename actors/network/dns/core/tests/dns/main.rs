//! Tests of the DNS core. Messages are checked with hickory, an independent implementation.

#![expect(clippy::unwrap_used, reason = "a test helper fails by panicking")]

mod cluster;
mod forward;
mod lookup;
mod properties;
mod protocol;
mod world;
