//! Load on routes and ports, and the checks of networks, DNS and the entry.

pub mod dns_watch;
pub mod entry;
pub mod flows;
pub mod leak_watch;
pub(crate) mod load;
pub mod network_matrix;
pub mod open_load;
pub mod reachability;
pub(crate) mod served_stack;
pub mod startup_watch;
pub mod topology;
