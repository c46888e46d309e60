//! Tests of backups, restores, moves and standbys.

mod backup_lists;
mod drains_with_data;
mod frequent_backups;
mod local_backups;
mod move_views;
pub(crate) mod moves;
mod project_backups;
mod promotions;
mod restores;
pub(super) mod standbys;
mod sync;
mod unused_backups;
mod visitors;
pub(crate) mod volume_backups;
