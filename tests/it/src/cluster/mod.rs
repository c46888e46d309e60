//! Clusters under test: their start, their nodes, and the crashes of their daemons.

mod absence;
pub(crate) mod api_writers;
pub(crate) mod builder;
pub mod clocks;
pub(crate) mod kill_cluster;
pub(crate) mod kill_node;
pub(crate) mod node;
pub mod node_identity;
mod steps;
