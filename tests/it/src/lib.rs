//! Integration test harness: lab hosts, each with its own engine and daemon, driven by the CLI.
//!
//! It links no product code. Results are read from the engine and from `jaco -o json`, so a bug
//! cannot hide in types that both sides share.

#![forbid(unsafe_code)]

mod background;
pub mod cluster;
pub mod data;
pub mod deploy;
mod files;
pub mod http;
pub mod install;
mod json_checks;
mod pause;
mod random;
mod run;
mod runbook;
mod runs;
pub mod token;
pub mod traffic;
mod trials;

pub use background::repeat_during;
pub use cluster::api_writers::{WriteLog, with_writers};
pub use cluster::builder::{
    ALL, Cluster, jaco_binary, voters_of, with_classic_store, with_cluster, with_cluster_of,
    with_disks, with_engines, with_lab, with_node,
};
pub use cluster::kill_cluster::{ClusterKillReport, run_cluster_kills};
pub use cluster::kill_node::{Bounds, NodeKillReport, run_node_kills};
pub use cluster::node::{Caller, IMAGE, Node, row_of};
pub use data::database::Inserts;
pub use data::prune::{keeper_on, prune_everything, prune_volumes};
pub use deploy::availability::{Client, ReplicaWatch};
pub use deploy::container::Container;
pub use deploy::image_files::with_libraries;
pub use deploy::stack::{
    Stack, checked, checked_by_node, probe, quick_update, resident, seldom_checked,
};
pub use deploy::stock_images::{import_python, import_script, import_stock_images};
pub use files::{files_below, self_signed};
pub use json_checks::{has_keys, list, only};
pub use pause::{now, pause, unix_ms};
pub use random::Random;
pub use run::Run;
pub use runbook::Runbook;
pub use runs::run_id;
pub use traffic::load::{Load, LoadReport, Requests};
pub use traffic::served_stack::{import_client, served_stack, without_failed_requests};
pub use trials::keep_for_trials;
