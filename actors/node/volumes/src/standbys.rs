//! Keeps the standbys on this node current, and feeds those of its own groups. `jaco-volumes-core`
//! has the decisions.
//!
//! ```text
//!  the source                                                 the standby's node
//!  feed    ◀──────────────── ListStandbyParts ──────────── maintenance ── monitor
//!    │     ◀───────────────── FeedStandby ──────────────────▶    │
//!  scans                                                       copies
//!  agent ══ pipe ═══════════════════════════════════════ pipe ══ agent
//! ```
//!
//! `history` has the files that name a source's data, and `halt` reports a source that cannot serve.
//! `work` settles the copies and removes the work files once they are no standby any more. `age`
//! passes the age of a standby on to the next daemon. `boots` reports an unclean boot of the source.
//!
//! With `standby: sync`, the source runs `sync`, which makes commits wait. The
//! standby's node takes the WAL in `wal_stream`, until `fence` ends that for a promotion.

mod age;
pub(crate) mod boots;
mod calls;
mod copies;
mod feed;
mod fence;
mod halt;
mod held_back;
pub(crate) mod history;
mod maintenance;
mod monitor;
mod node;
mod scans;
mod sync;
mod wal_stream;
pub(crate) mod work;

pub(crate) use age::keep_ages;
pub use calls::StandbyStatus;
pub(crate) use halt::report_halts;
pub(crate) use maintenance::maintain;
pub(crate) use node::settle_for_promotion;
pub use sync::SyncFigures;
pub(crate) use sync::synchronize;

use crate::moves::{MoveProgress, naming_this_node};
use crate::turns::Turns;
use crate::volumes::Volumes;
use calls::{FeedStandby, GetFeed, GetStandby, ListStandbyParts};
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_model::entity::{DataOperation, GroupKey, Volatility};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_peers::rpc::Handlers;
use jaco_state::State;
use jaco_volumes_core::{ScanScheduler, Tracker, WorstAge, standby_at};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// Begins the owner of each work volume that belongs to standbys. The name of a group has no space.
pub(crate) const OWNER_PREFIX: &str = "standby ";

/// This daemon's memory of the standbys that involve it.
#[derive(Debug, Default)]
pub(crate) struct Standbys {
    /// By the id of the place.
    held: Mutex<BTreeMap<u64, Arc<Mutex<Held>>>>,
    /// By the group, because the times of its pauses also count for its next standby.
    feeds: Mutex<BTreeMap<GroupKey, Arc<Feed>>>,
    turns: Turns,
    /// The maintenance of each standby has its turn until its agent is gone.
    maintainers: Turns,
    /// Locked while the work of a former standby is settled or removed.
    tidying: tokio::sync::Mutex<()>,
    /// Notified by each stream that has a history in the shared work volume.
    shares_histories: Notify,
    boots: boots::Boots,
    sync: sync::SyncGroups,
}

/// A standby on this node.
#[derive(Debug)]
struct Held {
    tracker: Tracker,
    worst_age: WorstAge,
    progress: Option<MoveProgress>,
    wal_obstacle: Option<String>,
    /// The time that the WAL of its point has reached.
    wal_time: Option<WallMs>,
    /// No WAL frame has arrived since this time, also at an earlier daemon.
    silent_since: Mono,
    /// The error of the WAL store, until one confirms WAL again.
    wal_fault: Option<Fault>,
    /// As in [`StandbyStatus::held_back`].
    held_back: Option<String>,
}

/// A group on this node that has a standby.
#[derive(Debug, Default)]
struct Feed {
    scheduler: Mutex<ScanScheduler>,
    /// The callers that wait for a scan which has not begun.
    requests: Mutex<Vec<oneshot::Sender<Result<(), Fault>>>>,
    /// Notified by each such caller, and by news of the WAL.
    has_news: Notify,
}

impl Standbys {
    fn held(&self, id: u64) -> Arc<Mutex<Held>> {
        let new = || {
            let tracker = Tracker::new(id, now());
            Arc::new(Mutex::new(Held {
                tracker,
                worst_age: WorstAge::default(),
                progress: None,
                wal_obstacle: None,
                wal_time: None,
                silent_since: now(),
                wal_fault: None,
                held_back: None,
            }))
        };
        lock(&self.held).entry(id).or_insert_with(new).clone()
    }

    /// Returns the time since the last WAL frame, for a promotion in sync past its fence.
    pub(crate) fn silence(&self, state: &State, operation: &DataOperation) -> Option<Millis> {
        let held = self.held(state.record_of_promotion(operation)?.standby);
        Some(now().since(lock(&held).silent_since).into())
    }

    /// Returns what the WAL receiver of a group with `sync` has last found about its server.
    pub(crate) fn volatility_of_server(&self, group: &GroupKey) -> Option<Vec<Volatility>> {
        let sync = self.sync.group(group)?;
        let check = sync.check.borrow();
        Some(check.as_ref().ok()?.server.volatility.clone())
    }

    fn feed(&self, group: &GroupKey) -> Arc<Feed> {
        lock(&self.feeds).entry(group.clone()).or_default().clone()
    }

    /// Returns once no agent sends a group to its standby.
    pub(crate) async fn end_feed(&self, state: &State, group: &GroupKey) {
        if let Some(place) = state.standbys.get(group).and_then(|standby| standby.place.as_ref()) {
            drop(self.turns.take(place.id).await);
        }
    }

    fn forget_ended(&self, state: &State) {
        lock(&self.held).retain(|id, _| standby_at(state, *id).is_some());
        lock(&self.feeds).retain(|group, _| state.standbys.contains_key(group));
    }
}

/// Adds the handlers of the calls about standbys.
pub(crate) fn register(volumes: &Volumes, handlers: &mut Handlers) {
    sync::register(volumes, handlers);
    handlers.call(volumes.clone(), |volumes, caller, call: ListStandbyParts| async move {
        let listed = volumes.worker.run(feed::list(volumes.clone(), caller, call.standby)).await;
        listed.map_err(|fault| naming_this_node(&volumes, fault))
    });
    handlers.call(volumes.clone(), |volumes, _, call: GetStandby| async move {
        Ok(volumes.own_standby(&call.group))
    });
    handlers.call(volumes.clone(), |volumes, _, call: GetFeed| async move {
        Ok(volumes.feed_status(&call.feed))
    });
    handlers.stream(volumes.clone(), |volumes, caller, call: FeedStandby, input| {
        volumes.worker.clone().stream(|output| async move {
            let sent = feed::send(&volumes, &caller, &call, output, input).await;
            sent.map_err(|fault| naming_this_node(&volumes, fault))
        })
    });
}

/// Returns the monotonic time, which goes on while the host is suspended.
pub(crate) fn now() -> Mono {
    Mono(Clock::since_boot())
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Has the code of an outage, after which the next attempt follows soon and nothing is reported.
fn interrupted(reason: &str) -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, format!("the refreshes are interrupted: {reason}"))
}

/// Like [`interrupted`], for the normal wait after a switch.
fn not_begun() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the standby is new, and its refreshes begin shortly")
}

fn changed() -> Fault {
    interrupted("the standby or its service has changed")
}
