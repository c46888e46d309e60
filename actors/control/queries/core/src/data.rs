//! The queries about volumes, backups, moves and standbys.

pub(crate) mod backup_turn;
pub(crate) mod backups;
pub(crate) mod claim;
pub(crate) mod copies;
pub(crate) mod directories;
pub(crate) mod foreign_paths;
pub(crate) mod local_backups;
pub(crate) mod missing_volume;
pub(crate) mod standby;
pub(crate) mod takeover;
pub(crate) mod unprotected;
pub(crate) mod volatile;
pub(crate) mod writers;
