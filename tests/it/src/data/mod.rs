//! Deployments with data, and the checks of their backups, moves and standbys.

pub mod agent;
pub mod bank;
pub(crate) mod database;
pub mod frequent_backups;
pub mod moves;
pub(crate) mod prune;
pub mod sites;
pub mod standbys;
pub mod sync;
pub mod upgrades;
