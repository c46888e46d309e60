//! Runs the tasks of one group, and connects its core to the state and the time.

use super::orders::{self, WaitingServer};
use super::{GroupSync, receiving, slot};
use crate::standbys::lock;
use crate::volumes::Volumes;
use jaco_model::command::{Command, DataReport};
use jaco_model::entity::GroupKey;
use jaco_model::{Fault, NodeId};
use jaco_volumes_core::{SyncInput, SyncTerms, Synchronizer};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const TICK: Duration = Duration::from_millis(250);
/// The wait for a leader that may be lost, before the next report is sent.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns once the group neither has `sync` on this node, nor commits that may wait.
pub(super) async fn run(volumes: Volumes, key: GroupKey) -> Result<(), Fault> {
    let me = volumes.member()?;
    let terms = SyncTerms::of(&volumes.state(), &me, &key);
    let note = volumes.waiting_servers.read::<WaitingServer>(&key.to_string()).await;
    // A note that cannot be read must not keep the WAL receiver away.
    let has_note = !matches!(note, Ok(None));
    let recorded = terms.record.as_ref().map(|record| record.server.clone());
    let group =
        Arc::new(GroupSync::new(volumes.clone(), key.clone(), Synchronizer::new(terms, has_note)));
    *lock(&group.waiting) = recorded.or(note.ok().flatten().map(|note| note.server));
    lock(&volumes.standbys.sync.groups).insert(key.clone(), Arc::downgrade(&group));
    tokio::select! {
        () = tick_until_finished(&group) => {}
        never = follow_state(&group, &me) => match never {},
        never = catch_up(&group, &me) => match never {},
        never = send_reports(&group, &me) => match never {},
        never = receiving::keep_wal_receiver(&group) => match never {},
        never = orders::carry_out(&group) => match never {},
    }
    // A line that stays includes a file which does not exist, and has no effect.
    let removed = group
        .with_wal_receiver(|wal_receiver| async move { wal_receiver.handle.remove_line().await });
    let _ = timeout(CLEANUP_TIMEOUT, removed).await;
    group.wal_receiver.send_replace(None);
    volumes.waiting_servers.remove(&key.to_string()).await
}

/// The node may become a member after its first state.
pub(super) async fn until_member(volumes: &Volumes) -> NodeId {
    loop {
        volumes.until(|state| state.cluster.is_some()).await;
        if let Some(me) = volumes.cluster.me() {
            return me;
        }
        sleep(TICK).await;
    }
}

async fn tick_until_finished(group: &GroupSync) {
    let mut plans = group.volumes.standbys.sync.plan.subscribe();
    plans.mark_changed();
    while !group.core().is_finished() {
        let input = tokio::select! {
            Ok(()) = plans.changed() => SyncInput::Plan(*plans.borrow_and_update()),
            () = sleep(TICK) => SyncInput::Tick,
        };
        group.tell(input);
        slot::give_up_if_due(group);
    }
}

async fn follow_state(group: &GroupSync, me: &NodeId) -> ! {
    let mut states = group.volumes.cluster.states();
    loop {
        tell_terms(group, me);
        if states.changed().await.is_err() {
            std::future::pending::<!>().await;
        }
    }
}

/// The state of a daemon that has started without a leader may lack a record which is held.
async fn catch_up(group: &GroupSync, me: &NodeId) -> ! {
    let index = loop {
        match group.volumes.cluster.read_index().await {
            Ok(index) => break index,
            Err(_) => sleep(TICK).await,
        }
    };
    group.volumes.until(|state| state.applied_index >= index).await;
    tell_terms(group, me);
    group.tell(SyncInput::CaughtUp);
    std::future::pending().await
}

fn tell_terms(group: &GroupSync, me: &NodeId) {
    let terms = SyncTerms::of(&group.volumes.state(), me, &group.key);
    group.tell(SyncInput::Terms(Box::new(terms)));
}

async fn send_reports(group: &GroupSync, me: &NodeId) -> ! {
    let mut reports = group.report.subscribe();
    let mut covered_by_wal = None;
    loop {
        let step = reports.borrow_and_update().clone();
        if let Some(step) = step {
            if covered_by_wal.replace(step.clone()).as_ref() != Some(&step) {
                tracing::info!(group = %group.key, ?step, "reporting a step into or out of sync");
            }
            let report = Box::new(DataReport::Sync { group: group.key.clone(), step });
            let command = Command::ReportData { node: me.clone(), report };
            // The core repeats a report until the state shows it.
            let _ = timeout(PROPOSAL_TIMEOUT, group.volumes.cluster.propose(command)).await;
        }
        // The group has the sender.
        let _ = reports.changed().await;
    }
}
