//! Tests of the liveness core in a simulated cluster: golden scripts, timing and random faults.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod alone;
mod bounds;
mod golden;
mod hostile;
mod network;
mod raft;
mod random;
mod world;
