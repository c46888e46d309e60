//! Labs of volumes and mounts, their backups, moves and standbys.

mod cp;
mod database;
mod deletions;
mod local_backups;
mod major_version;
mod mounted_files;
mod moves;
mod oracle;
mod ownership;
mod standbys;
mod sync;
mod sync_uploads;
mod volume_backups;
