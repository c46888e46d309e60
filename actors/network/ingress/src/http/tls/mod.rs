//! Server-side TLS: certificates and session tickets.

pub(super) mod certificates;
pub(super) mod session_tickets;
