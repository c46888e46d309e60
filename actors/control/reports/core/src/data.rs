//! The reports about volumes, backups, moves and standbys.

pub(crate) mod notices;
pub(crate) mod restored_start;
pub(crate) mod standby_hindrance;
pub(crate) mod sync_hindrance;
