//! Tests of addresses, domains and the entry.

pub(crate) mod acme;
mod addresses;
mod dashboard;
pub(crate) mod entry;
mod entry_properties;
pub(crate) mod pool_growth;
pub(crate) mod slot_addresses;
mod stricter_access;
