//! The volume agent: points of volumes, restic repositories, and copies on other nodes.
//!
//! It is the only process of a container without a network, a log or a writable root, and performs
//! one task for its daemon.

#![deny(unsafe_code)]

mod auto_conf;
mod backend;
mod backup;
mod catalog;
mod change;
mod daemon;
mod damage;
mod entry;
mod export;
mod measure;
mod metadata;
mod parallel;
mod point;
mod present;
mod refresh;
mod repository;
mod restore;
mod room;
mod serve;
mod snapshot;
mod wal_receiver;

pub use entry::{perform, run};
