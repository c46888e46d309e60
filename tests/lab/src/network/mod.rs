//! The links between hosts, their addresses and their faults.

pub(crate) mod addresses;
pub(crate) mod faults;
pub(crate) mod links;
pub(crate) mod port;
mod shapes;
