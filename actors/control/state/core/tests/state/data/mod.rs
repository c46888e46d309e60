//! Tests of volumes and mounts, their backups, moves and standbys.

mod backup_findings;
pub(crate) mod backups;
pub(crate) mod copies;
mod frequent_backups;
mod groups;
mod local_backups;
pub(crate) mod mounts;
mod moves;
mod new_code;
mod ownership;
mod retired_deployments;
mod standbys;
mod written_files;
