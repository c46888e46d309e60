//! The entry in a cluster of two nodes, at a provider, and during an upgrade.
//! `cargo xtask test --entry` runs these tests.

mod command;
mod pair;
mod upgrade;
