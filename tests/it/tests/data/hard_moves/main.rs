//! Moves of large databases, between engines and under faults, all under 100 commits a second.
//! `cargo xtask test --moves` runs them.

#![expect(clippy::print_stdout, reason = "the tests show the outcome of each move")]

mod databases;
mod engines;
mod faults;
mod full_disk;
mod trial;
