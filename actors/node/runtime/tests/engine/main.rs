//! The driver against real engines in a lab, and its probes against real servers.

#![expect(clippy::unwrap_used, reason = "a test helper fails by panicking")]

mod connection;
mod harness;
mod hold;
mod host_paths;
mod image;
mod incomplete_image;
mod known_layers;
mod lifecycle;
mod log_errors;
mod mock;
mod network;
mod probe;
mod stops;
