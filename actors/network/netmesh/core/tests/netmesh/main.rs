//! Tests of the mesh core: planning, path monitoring and reconciliation.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod blocks;
mod fixture;
mod golden;
mod kernel_model;
mod mtu;
mod paths;
mod random;
mod state;
