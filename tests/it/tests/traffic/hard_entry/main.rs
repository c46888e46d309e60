//! The entry in a cluster of two nodes, at a provider, at a name server, during an upgrade, and on
//! a node that leaves. `cargo xtask test --entry` runs these tests.

mod command;
mod leaving;
mod names;
mod pair;
mod upgrade;
