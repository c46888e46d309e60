//! The verbs for the ways to a service: networks and forwarded ports.

pub(crate) mod network;
pub(crate) mod port_forward;
