//! The entry in a cluster of two nodes, at a provider, at a name server, and during an upgrade.
//! `cargo xtask test --entry` runs these tests.

mod command;
mod names;
mod pair;
mod upgrade;
