//! The calls about groups with `sync`, and the methods by which the API and the daemon reach them.

use super::{GroupSync, relay};
use crate::moves::naming_this_node;
use crate::standbys::calls::StreamWal;
use crate::standbys::lock;
use crate::volumes::Volumes;
use futures_util::future::join_all;
use jaco_model::command::{DataReport, SyncReport};
use jaco_model::entity::GroupKey;
use jaco_model::{Fault, NodeId};
use jaco_peers::rpc::{Call, Handlers, Method};
use jaco_volumes_core::{SyncInput, SyncPlan, standby_at};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::sleep;

const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);

/// The measurements of a source whose standby confirms its WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncFigures {
    /// The time for which a commit waits for the standby. `None` until one has waited.
    pub commit_delay_us: Option<u64>,
    /// The WAL since the standby's point, which a promotion replays.
    #[serde(rename = "log_bytes")]
    pub wal_bytes: u64,
}

impl Volumes {
    /// Asks the node of a group's primary, which needs no leader. Returns `None` if no WAL flows, or
    /// if the node does not answer within a second.
    pub async fn sync_figures(&self, source: &NodeId, group: &GroupKey) -> Option<SyncFigures> {
        self.cluster.rpc().call(source, GetSyncFigures { figures_of: group.clone() }).await.ok()?
    }

    /// Returns the figures of the primaries on this node.
    pub fn own_sync_figures(&self) -> Vec<(GroupKey, SyncFigures)> {
        let groups = self.standbys.sync.all();
        groups.iter().filter_map(|group| Some((group.key.clone(), figures(group)?))).collect()
    }

    /// Prepares the groups whose primary or standby is on this node for the end of its daemon.
    pub fn plan_sync(&self, plan: SyncPlan) {
        self.standbys.sync.plan.send_if_modified(|known| std::mem::replace(known, plan) != plan);
    }

    /// Returns true if the commits of a server, here or on another node, wait for this daemon.
    pub fn is_needed_for_commits(&self) -> bool {
        let state = self.state();
        let me = self.cluster.me();
        let confirms = state.placed_standbys().any(|(standby, place)| {
            Some(&place.node) == me.as_ref()
                && standby.sync.record.is_some()
                && state.is_alive(&place.source)
        });
        confirms || self.standbys.sync.all().iter().any(|group| group.core().may_commits_wait())
    }

    /// Lets the standby of a group in sync take over at once after a shutdown. Call it once the
    /// services have stopped, and [`Volumes::refresh_standby`] has succeeded.
    ///
    /// # Errors
    /// Fails if the cluster refuses the report. Without a leader it waits.
    pub async fn report_last_point(&self, group: &GroupKey) -> Result<(), Fault> {
        let Some(number) = self.state().sync_record(group).map(|record| record.number) else {
            return Ok(());
        };
        self.report(DataReport::Sync {
            group: group.clone(),
            step: SyncReport::LastPoint { number },
        })
        .await
    }
}

fn figures(group: &GroupSync) -> Option<SyncFigures> {
    let (_, wal) = (*group.confirmed.borrow())?;
    let delay = *lock(&group.commit_delay);
    Some(SyncFigures {
        commit_delay_us: delay.and_then(|delay| delay.as_micros().try_into().ok()),
        wal_bytes: wal.end.saturating_sub(wal.point?),
    })
}

/// Keeps the groups whose standby is on this node out of sync while its daemon is about to end.
pub(super) async fn announce_leaving(volumes: &Volumes) -> ! {
    let mut plans = volumes.standbys.sync.plan.subscribe();
    loop {
        // `volumes` has the sender.
        drop(plans.wait_for(|plan| *plan != SyncPlan::Run).await);
        let state = volumes.state();
        let me = volumes.cluster.me();
        let own = state
            .placed_standbys()
            .filter(|(standby, place)| Some(&place.node) == me.as_ref() && !standby.sync.is_none());
        // A source that misses all of them leaves when the confirmations end.
        join_all(own.map(|(_, place)| {
            volumes.cluster.rpc().call(&place.source, LeaveSync { leaving: place.id })
        }))
        .await;
        sleep(ANNOUNCE_EVERY).await;
    }
}

pub(in crate::standbys) fn register(volumes: &Volumes, handlers: &mut Handlers) {
    handlers.call(volumes.clone(), |volumes, _, call: GetSyncFigures| async move {
        Ok(volumes.standbys.sync.group(&call.figures_of).and_then(|group| figures(&group)))
    });
    handlers.call(volumes.clone(), |volumes, caller, call: LeaveSync| async move {
        if let Some((standby, place)) = standby_at(&volumes.state(), call.leaving)
            && place.node == caller
            && let Some(group) = volumes.standbys.sync.group(&standby.group)
        {
            group.tell(SyncInput::StandbyLeaves);
        }
        Ok(())
    });
    let worker = volumes.standbys.sync.worker.clone();
    handlers.run_stream_on::<StreamWal>(move || worker.runtime());
    handlers.stream(volumes.clone(), |volumes, caller, call: StreamWal, input| {
        volumes.standbys.sync.worker.clone().stream(|output| async move {
            let served = relay::serve(&volumes, &caller, call.standby, output, input).await;
            served.map_err(|fault| naming_this_node(&volumes, fault))
        })
    });
}

#[derive(Serialize, Deserialize)]
struct GetSyncFigures {
    figures_of: GroupKey,
}

impl Call for GetSyncFigures {
    const METHOD: Method = Method::StandbyStatus;
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = Option<SyncFigures>;
}

/// Tells a source that the daemon of the standby with this id will restart or stop.
#[derive(Serialize, Deserialize)]
struct LeaveSync {
    leaving: u64,
}

impl Call for LeaveSync {
    const METHOD: Method = Method::StandbyStatus;
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = ();
}
