//! The ways to a service: networks, ports, routes and their DNS providers, and the labels of other
//! proxies.

pub(crate) mod database_ports;
pub(crate) mod dns_providers;
mod domain;
pub(crate) mod networks;
pub(crate) mod port_checks;
pub(crate) mod ports;
mod route_access;
pub(crate) mod route_checks;
pub(crate) mod route_forward_auth;
mod route_headers;
pub(crate) mod route_keys;
pub(crate) mod route_labels;
mod route_options;
mod route_path;
pub(crate) mod route_secrets;
mod route_warnings;
pub(crate) mod routes;
#[cfg(test)]
mod routes_doc;
