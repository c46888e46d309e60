//! The reports about addresses, routes, certificates and the entry.

pub(crate) mod certificate_status;
pub(crate) mod certificates;
pub(crate) mod closed_ports;
pub(crate) mod entry_problem;
pub(crate) mod forward_auth;
