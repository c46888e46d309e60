//! A daemon's part in `standby: sync`, for the one group of that scenario.
//!
//! ```text
//! supervisor  the source's core, its WAL receiver and its orders
//! relay       the source's end of streamed WAL
//! wal_store   the standby's end
//! takeover    the fingerprints of a promoted standby and of an old primary
//! ```

mod relay;
mod supervisor;
mod takeover;
mod wal_store;

pub(super) use supervisor::{Supervisor, with_supervisor};
pub(crate) use supervisor::{drive_supervisors, plan_sync};
pub(super) use takeover::{awaits_old_primary, check_old_primaries, fingerprint_for};
pub(super) use wal_store::WalStore;
pub(crate) use wal_store::drive_wal_stores;

use crate::event::HostId;
use crate::world::World;
use jaco_model::NodeId;
use jaco_state::State;
use std::sync::Arc;

/// Returns the state and the node of a daemon that can take a step.
fn active_daemon(world: &World, host: HostId) -> Option<(Arc<State>, NodeId)> {
    if world.host(host).paused_until.is_some() {
        return None;
    }
    let process = world.host(host).running()?;
    Some((process.published.clone()?, process.me.clone()))
}
