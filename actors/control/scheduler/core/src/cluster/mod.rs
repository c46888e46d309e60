//! Rules for the replicas of nodes that are lost, drained or loaded unevenly.

pub(crate) mod broken_paths;
pub(crate) mod crash_loop;
pub(crate) mod displaced;
pub(crate) mod even_spread;
pub(crate) mod evictions;
pub(crate) mod leftovers;
pub(crate) mod node_load;
pub(crate) mod node_loss;
pub(crate) mod node_status;
mod optional_moves;
pub(crate) mod rebalance;
pub(crate) mod singleton;
