//! Integration test harness: lab hosts, each with its own engine and daemon, driven by the CLI.
//!
//! It links no product code. Results are read from the engine and from `jaco -o json`, so a bug
//! cannot hide in types that both sides share.

#![forbid(unsafe_code)]

mod absence;
pub mod agent;
mod availability;
pub mod bank;
mod cluster;
mod container;
mod database;
pub mod dns_watch;
pub mod entry;
pub mod flows;
pub mod http;
pub mod image_builds;
mod image_files;
mod json_checks;
mod kill_cluster;
mod kill_node;
pub mod leak_watch;
mod load;
pub mod moves;
pub mod network_matrix;
mod node;
pub mod node_identity;
mod pause;
mod prune;
mod random;
pub mod reachability;
pub mod release;
mod run;
mod runbook;
mod runs;
pub mod shop;
pub mod site;
pub mod sites;
mod stack;
pub mod standbys;
pub mod startup_watch;
mod stock_images;
pub mod sync;
pub mod token;
pub mod topology;
mod traffic;
mod writers;

pub use availability::{Client, ReplicaWatch};
pub use cluster::{
    Cluster, jaco_binary, voters_of, with_cluster, with_cluster_of, with_engines, with_node,
};
pub use container::Container;
pub use database::Inserts;
pub use image_files::with_libraries;
pub use json_checks::{has_keys, list, only};
pub use kill_cluster::{ClusterKillReport, run_cluster_kills};
pub use kill_node::{Bounds, NodeKillReport, run_node_kills};
pub use load::Load;
pub use node::{Caller, IMAGE, Node, row_of};
pub use pause::{now, pause, unix_ms};
pub use prune::{keeper_on, prune_everything, prune_volumes};
pub use random::Random;
pub use run::Run;
pub use runbook::Runbook;
pub use runs::run_id;
pub use stack::{Stack, checked, checked_by_node, probe, quick_update, resident, seldom_checked};
pub use stock_images::{import_python, import_script, import_stock_images};
pub use traffic::{import_client, served_stack, without_failed_requests};
pub use writers::{WriteLog, with_writers};
