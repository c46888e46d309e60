//! The rules for volumes, backups, moves and standbys.

pub(crate) mod anonymous_data;
pub(crate) mod auto_promotion;
pub(crate) mod backup_rules;
pub(crate) mod backup_times;
pub(crate) mod backup_turn;
pub(crate) mod data_group;
pub(crate) mod data_lease;
pub(crate) mod data_operation;
pub(crate) mod data_users;
pub(crate) mod inventory;
pub mod location;
pub(crate) mod missing_volume;
pub(crate) mod moves;
pub mod ownership;
pub(crate) mod pins;
pub(crate) mod project_group;
pub(crate) mod repositories;
pub(crate) mod retired_copies;
pub(crate) mod standby;
pub(crate) mod stranded_data;
pub(crate) mod subgroup;
pub(crate) mod switch_obstacles;
pub(crate) mod sync;
mod takeover;
mod upgrade;
pub(crate) mod volume_copy;
pub(crate) mod written_file;
