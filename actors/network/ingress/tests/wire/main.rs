//! Byte-level tests of the proxy on both sides: conformance, robustness and memory use.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]
#![expect(clippy::print_stderr, reason = "seeds and what was measured")]

mod bad_upstreams;
mod child;
mod differential;
mod expect_continue;
mod fuzz;
mod h2;
mod memory;
mod reference_parser;
mod servers;
mod slow_clients;
#[path = "../proxy/support.rs"]
#[expect(dead_code, reason = "shared with the tests of the proxy's services")]
mod support;
mod tap;
mod tls;
mod vectors;
mod websocket;
