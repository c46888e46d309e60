//! The ports and connections of containers.

mod connections;
pub(crate) mod port_trial;
mod published_ports;
