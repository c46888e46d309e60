//! The handlers for addresses, routes, certificates and the entry.

pub(super) mod acme;
pub(super) mod address;
pub(super) mod domains;
pub(super) mod entry;
pub(super) mod failing_routes;
pub(super) mod shared_networks;
pub(super) mod slot_address;
