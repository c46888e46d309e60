//! The facts about PostgreSQL on which JACO's backups and standbys rely.
//!
//! No other crate spells the name of one of its files or variables, which `cargo xtask tidy` checks,
//! or compares a version. So a new major version needs a review of this crate alone. The header of
//! [`version`] has the steps.
//!
//! The formats that no supported version has changed, which are the pages of the write-ahead log
//! (WAL) and the replication protocol, are in `jaco-wal`.

#![forbid(unsafe_code)]

pub mod container;
pub mod control;
pub mod files;
pub mod first_start;
mod major;
pub mod pid_file;
pub mod upgrade;
pub mod version;

pub use major::Major;
