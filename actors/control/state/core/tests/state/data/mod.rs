//! Tests of volumes and mounts, their backups, moves and standbys.

mod backup_findings;
mod backups;
mod copies;
mod frequent_backups;
mod groups;
mod mounts;
mod moves;
mod ownership;
mod standbys;
mod written_files;
