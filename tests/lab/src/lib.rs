//! Labs: multiple hosts on one machine, for tests, the demo and benchmarks.
//!
//! Each host has its own network namespace, hostname, containerd and dockerd, and a veth pair to
//! the lab's bridge. No other engine or bridge is used or changed. A lab whose owner died is
//! removed when the next lab starts.
//!
//! Paths and PIDs are the same on all hosts. There is no PID namespace, and only hosts with another
//! engine release get a mount namespace, in which just `/usr` differs.

#![forbid(unsafe_code)]

// A lab and its parts.
mod host;
mod lab;
mod plan;
mod registry;

// Fault injection.
mod disk;
mod faults;
mod first_release;
mod reboot;

// Setup and teardown.
mod engine;
mod network;
mod release;
mod suite;
mod teardown;

// Programs that run in a lab.
mod api;
mod apt;
mod artifacts;
mod daemon;
mod debian;
mod image;
mod names;
mod pebble;
mod server;
pub mod site;
mod store;
mod tar;
mod tools;

mod process;
mod report;
mod run;
mod wait;

pub use api::{Engine, Response};
pub use artifacts::{
    Artifact, STATIC_TARGET, build_binary, build_jaco_and_tests, cargo, probe_binary, static_flags,
};
pub use daemon::Daemon;
pub use debian::Program;
pub use disk::SmallDisk;
pub use faults::Traffic;
pub use first_release::first_release;
pub use host::Host;
pub use lab::{Lab, LabOptions};
pub use names::{Names, loopback};
pub use pebble::{Pebble, PebbleOptions};
pub use plan::NUMBERS;
pub use registry::{Owner, Record, list};
pub use release::EngineRelease;
pub use server::Server;
pub use store::Store;
pub use tools::{ensure_test_tools, ensure_tools};
pub use wait::until;
