//! The rules for addresses, routes, certificates and the entry.

pub(crate) mod acme;
pub(crate) mod acme_budget;
pub(crate) mod address;
pub(crate) mod dashboard;
pub(crate) mod entry;
pub(crate) mod entry_settings;
pub(crate) mod forward_auth;
pub(crate) mod route;
pub(crate) mod slot_address;
pub(crate) mod stricter_access;
pub(crate) mod wildcard;
