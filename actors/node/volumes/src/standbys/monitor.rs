//! The duties of a standby's node beside the refreshes. None of them holds up another.

use super::calls::GetFeed;
use super::{Held, age, lock, now};
use crate::moves::prefetch;
use crate::volumes::Volumes;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use jaco_volumes_core::{primary_lost_since, standby_at};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after a report that the leader has refused.
const REFUSAL_DELAY: Duration = Duration::from_secs(30);
const ASK_INTERVAL: Duration = Duration::from_secs(10);
/// Replaces it while WAL shipping that has ended is expected back.
const WAL_ASK_INTERVAL: Duration = Duration::from_secs(2);
/// The time after which an image is pulled again that `docker image prune` has taken.
const IMAGE_INTERVAL: Duration = Duration::from_secs(30);
/// The wait after a pull that has failed, because a registry limits its requests.
const PULL_RETRY_DELAY: Duration = Duration::from_mins(5);

pub(super) async fn run(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> ! {
    tokio::select! {
        never = age::watch_primary(volumes, id, held) => never,
        never = report_transitions(volumes, id, held) => never,
        never = ask_source(volumes, id, held) => never,
        never = keep_images(volumes, id) => never,
    }
}

async fn report_transitions(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> ! {
    loop {
        sleep(REPORT_INTERVAL).await;
        let Some(step) = next_report(&volumes.state(), id, held) else { continue };
        if let Err(fault) = volumes.report(DataReport::Standby { id, step }).await {
            tracing::warn!(id, %fault, "cannot report the state of a standby");
            sleep(REFUSAL_DELAY).await;
        }
    }
}

fn next_report(state: &State, id: u64, held: &Mutex<Held>) -> Option<StandbyReport> {
    let (standby, _) = standby_at(state, id)?;
    let max_age = state.group(&standby.group)?.standby?.max_age;
    let Held { tracker, worst_age, .. } = &mut *lock(held);
    tracker.credit_wal(state, standby, now());
    // A primary that is lost takes no writes, so its standby misses none while it ages.
    if let Some(age) = tracker.freshness.age(now())
        && primary_lost_since(state, standby).is_none()
    {
        worst_age.sample(age, now());
    }
    tracker.next_report(standby, max_age.std(), now())
}

async fn ask_source(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> ! {
    loop {
        let awaits_wal = awaits_wal(&lock(held));
        sleep(if awaits_wal { WAL_ASK_INTERVAL } else { ASK_INTERVAL }).await;
        let target = standby_at(&volumes.state(), id)
            .map(|(standby, place)| (place.source.clone(), standby.group.clone()));
        let Some((source, feed)) = target else { continue };
        // The attempts find out that the source does not answer.
        if let Ok(status) = volumes.cluster.rpc().call(&source, GetFeed { feed }).await {
            let mut held = lock(held);
            held.tracker.source_fault = status.fault;
            held.wal_obstacle = status.wal_obstacle;
            held.held_back = status.held_back;
        }
    }
}

fn awaits_wal(held: &Held) -> bool {
    held.tracker.is_wal_shipped && held.wal_obstacle.is_some()
}

/// The registry may be out of reach when the primary is lost, and a pull would prolong the outage.
async fn keep_images(volumes: &Volumes, id: u64) -> ! {
    let revision = |state: &State| {
        let (standby, _) = standby_at(state, id)?;
        state.current(&standby.group.deployment).map(|record| record.number)
    };
    let mut last_fault = None;
    loop {
        let fetched = revision(&volumes.state());
        let fault = fetch_images(volumes, id).await.err();
        if let Some(new) = &fault
            && fault != last_fault
        {
            tracing::warn!(id, fault = %new, "cannot get the images for a standby");
        }
        let is_refused = fault.as_ref().is_some_and(|new| new.code == ErrorCode::ImagePullFailed);
        let delay = if is_refused { PULL_RETRY_DELAY } else { IMAGE_INTERVAL };
        last_fault = fault;
        let _ = timeout(delay, volumes.until(|state| revision(state) != fetched)).await;
    }
}

async fn fetch_images(volumes: &Volumes, id: u64) -> Result<(), Fault> {
    volumes.engine().await?;
    let state = volumes.state();
    let Some((standby, place)) = standby_at(&state, id) else { return Ok(()) };
    let Some(group) = state.group(&standby.group) else { return Ok(()) };
    prefetch::all(volumes, &state, &group, &place.node).await
}
