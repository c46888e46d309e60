//! The queries about addresses, routes, certificates and the entry.

pub(crate) mod acme;
pub(crate) mod acme_rate_limit;
pub(crate) mod connection_delays;
pub(crate) mod entry;
pub(crate) mod entry_candidates;
pub(crate) mod entry_hosts;
pub(crate) mod entry_plan;
pub(crate) mod freed_ports;
pub(crate) mod lost_guards;
pub(crate) mod maintenance;
pub(crate) mod planned_stops;
pub(crate) mod preference;
pub(crate) mod reachability;
pub(crate) mod rollback_access;
pub(crate) mod route_changes;
pub(crate) mod route_ports;
pub(crate) mod slot_address;
pub(crate) mod ticket_secret;
