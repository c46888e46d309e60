//! Tests of volumes and mounts, their backups, moves and standbys.

mod backup_findings;
pub(crate) mod backups;
pub(crate) mod copies;
mod frequent_backups;
mod groups;
pub(crate) mod mounts;
mod moves;
mod ownership;
mod standbys;
mod written_files;
