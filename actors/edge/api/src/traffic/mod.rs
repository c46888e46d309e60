//! The ways to a service: routes and their certificates, ports, networks and the entry.

pub(crate) mod certificate_cache;
pub(crate) mod certificates;
pub(crate) mod custom_certificate;
pub(crate) mod entry;
pub(crate) mod ingress_routes;
mod networks;
pub(crate) mod ports;
