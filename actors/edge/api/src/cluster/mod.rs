//! The cluster and its nodes: init and join, drains and removals with the work that they meet,
//! settings, keys, and the backup and rescue of the cluster.

mod health;
pub(crate) mod join_api;
mod keys;
mod membership;
pub(crate) mod nodes;
pub(crate) mod recovery;
mod rekey;
mod settings;
pub(crate) mod work;
