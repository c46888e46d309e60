//! Integration test harness: lab hosts, each with its own engine and daemon, driven by the CLI.
//!
//! No product code is linked. Results are read from the engine and from `jaco -o json`, so a bug
//! cannot hide in types that both sides share.

#![forbid(unsafe_code)]

pub mod asking;
mod cluster;
mod container;
pub mod gate;
pub mod ground;
pub mod holes;
mod http;
mod image;
pub mod images;
mod load;
pub mod matrix;
mod node;
mod pause;
mod random;
pub mod reach;
mod run;
mod shape;
mod siege;
mod stack;
mod stock_images;
mod storm;
mod traffic;
pub mod ways;
mod writers;

pub use cluster::{
    Cluster, jaco_binary, voters_of, with_cluster, with_cluster_of, with_engines, with_node,
};
pub use container::Container;
pub use image::with_libraries;
pub use load::{Client, Watch};
pub use node::{Caller, IMAGE, Node, row_of};
pub use pause::{pause, unix_ms};
pub use random::Random;
pub use run::Run;
pub use shape::{has_keys, list, only};
pub use siege::{Toll, siege};
pub use stack::{Stack, checked, probe, quick_update, resident};
pub use stock_images::import_stock_images;
pub use storm::{Bounds, Summary, storm};
pub use traffic::{import_client, served_stack, without_a_gap};
pub use writers::{Ledger, while_written};
