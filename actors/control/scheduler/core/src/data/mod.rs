//! Rules that keep a replica with its data, and the steps of backups, restores, moves and standbys.

pub(crate) mod backups;
pub(crate) mod data_handover;
mod data_leases;
pub(crate) mod data_ties;
pub(crate) mod deploy_backups;
pub(crate) mod linked_groups;
pub(crate) mod lost_data;
pub(crate) mod move_room;
pub(crate) mod moves;
pub(crate) mod new_data;
pub(crate) mod project_place;
pub(crate) mod restores;
pub(crate) mod standby_place;
pub(crate) mod standbys;
pub(crate) mod volume_affinity;
pub(crate) mod written_files;
