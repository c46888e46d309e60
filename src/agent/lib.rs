//! The volume agent: points of volumes, and restic repositories.
//!
//! It is the only process of a container without a network, a log or a writable root, and performs
//! one task for its daemon.

#![deny(unsafe_code)]

mod backend;
mod backup;
mod catalog;
mod change;
mod daemon;
mod damage;
mod entry;
mod export;
mod parallel;
mod point;
mod present;
mod repository;
mod restore;
mod serve;
mod snapshot;

pub use entry::{perform, run};
