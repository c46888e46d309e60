//! The source's side of `standby: sync`. `jaco_volumes_core::Synchronizer` has the decisions.
//!
//! ```text
//!              supervisor   the state, the time and the reports
//!                  │
//!  receiving ─── group ───── relay ══ StreamWal ══ the standby's node
//!  orders        │   │
//!       base_backup  calls
//! ```
//!
//! `receiving` keeps a WAL receiver at the server, and `orders` makes its commits wait or go on. They run also
//! without a standby, because a new daemon must release the commits that wait for its predecessor.

mod base_backup;
mod calls;
mod group;
mod orders;
mod receiving;
mod relay;
mod slot;
mod supervisor;

pub(super) use base_backup::BaseBackup;
pub use calls::SyncFigures;
pub(super) use calls::register;
pub(super) use group::GroupSync;

use super::lock;
use crate::dispatch::repeat;
use crate::turns::Turns;
use crate::volumes::Volumes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jaco_agents::Worker;
use jaco_model::entity::GroupKey;
use jaco_volumes_core::{SyncPlan, synchronized_groups};
use orders::WaitingServer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch;

/// This daemon's groups with `sync`.
#[derive(Debug, Default)]
pub(super) struct SyncGroups {
    groups: Mutex<BTreeMap<GroupKey, Weak<GroupSync>>>,
    plan: watch::Sender<SyncPlan>,
    /// A thread of its own, so that no commit waits for the data of a point or a backup.
    pub(super) worker: Worker,
    turns: Turns,
}

impl SyncGroups {
    /// Returns `None` until the group has a supervisor on this node.
    pub(super) fn group(&self, key: &GroupKey) -> Option<Arc<GroupSync>> {
        lock(&self.groups).get(key)?.upgrade()
    }

    fn all(&self) -> Vec<Arc<GroupSync>> {
        lock(&self.groups).values().filter_map(Weak::upgrade).collect()
    }
}

/// Runs for the life of the daemon. Without a group that has `sync`, only a new state wakes it.
pub(crate) async fn synchronize(volumes: &Volumes) -> ! {
    tokio::select! {
        never = supervise_groups(volumes) => never,
        never = calls::announce_leaving(volumes) => never,
    }
}

async fn supervise_groups(volumes: &Volumes) -> ! {
    let me = supervisor::until_member(volumes).await;
    let notes = volumes.waiting_servers.list::<WaitingServer>().await;
    if let Some(fault) = notes.failure {
        tracing::warn!(%fault, "cannot tell which databases wait for the last daemon");
    }
    let mut due = Vec::from_iter(notes.readable.into_iter().map(|note| note.group));
    let mut running = BTreeSet::new();
    let mut supervisors = FuturesUnordered::new();
    let mut states = volumes.cluster.states();
    loop {
        due.extend(synchronized_groups(&states.borrow_and_update(), &me));
        for key in due.drain(..) {
            if running.insert(key.clone()) {
                supervisors.push(supervise(volumes, key));
            }
        }
        tokio::select! {
            Ok(()) = states.changed() => {}
            Some(key) = supervisors.next() => drop(running.take(&key)),
            else => std::future::pending::<!>().await,
        }
    }
}

/// Returns the key once the group needs no supervisor any more.
async fn supervise(volumes: &Volumes, key: GroupKey) -> GroupKey {
    let sync = &volumes.standbys.sync;
    repeat(&key, || sync.worker.run(supervisor::run(volumes.clone(), key.clone()))).await;
    lock(&sync.groups).remove(&key);
    key
}
