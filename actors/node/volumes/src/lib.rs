//! Backups, restores, moves and standbys of the volumes on a node.
//!
//! ```text
//! dispatch                 the start of the work that `jaco-volumes-core` chooses
//! backup, restore, copies  that work, and `report` for its results
//! local                    the store of local backups, their times and their expiry
//! retired                  the volumes of deployments that were deleted with them
//! moves                    both sides of a move
//! upgrade                  the data of PostgreSQL in a later major version
//! standbys                 both sides of a standby
//! capture                  the hold or `tar` of a backup or a standby
//! pauses                   the budget and the healthchecks that those holds share
//! parts                    the volumes and directories that a backup, move or standby reads
//! recover                  the leftovers of a daemon that was killed
//! keeper                   the container that protects volumes from a prune
//! reading, add_target      the requests of the API
//! agent                    the container that touches the files
//! wal_receiver             the agent beside a server of PostgreSQL
//! target, directory        the files of a backup target
//! pacing                   the limit of the traffic between nodes
//! ```

#![forbid(unsafe_code)]

mod add_target;
mod agent;
mod backup;
mod capture;
mod catalogs;
mod copies;
mod directory;
mod dispatch;
mod keeper;
mod local;
mod moves;
mod notes;
mod pacing;
mod parts;
mod pauses;
mod promote;
mod purpose;
mod queried_server;
mod reading;
mod recover;
mod report;
mod restore;
mod retired;
#[cfg(test)]
mod samples;
mod standbys;
mod target;
mod turns;
mod upgrade;
mod volatility;
mod volumes;
mod wal_receiver;

pub use jaco_volumes_core::SyncPlan;
pub use moves::{MeasuredPart, MoveProgress, Room, Survey};
pub use standbys::{StandbyStatus, SyncFigures};
pub use volumes::{Member, Volumes};
