//! Frame-level HTTP/2 tests over TLS.

pub(crate) mod wire;

mod cases;
mod conformance;
mod downgrade;
mod flow_control;
mod lifecycle;
