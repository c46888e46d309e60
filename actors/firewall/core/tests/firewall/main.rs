//! Tests of the firewall core: the generated table, its verdicts, and reconciliation.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod diffing;
mod driving;
mod fixture;
mod golden;
mod machine;
mod packets;
mod random;
mod state;
mod world;
