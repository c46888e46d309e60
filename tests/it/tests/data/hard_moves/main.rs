//! Moves of large databases, between engines and under faults, all under 100 commits a second.
//! `cargo xtask test --moves` runs them.

mod databases;
mod engines;
mod faults;
mod full_disk;
mod trial;
