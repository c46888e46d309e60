//! Tests of the liveness core in a simulated cluster: golden scripts, timing and random faults.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod arbitrary_inputs;
mod broken_paths;
mod detection_times;
mod golden;
mod health;
mod network;
mod raft;
mod random_faults;
mod single_core;
mod stalls;
mod world;
