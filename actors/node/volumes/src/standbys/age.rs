//! Notes of the ages of this node's standbys, by which `auto` can act after a restart or a boot.

use super::{Held, lock, now};
use crate::volumes::Volumes;
use futures_util::future::join_all;
use jaco_kit::task;
use jaco_model::command::DataReport;
use jaco_model::{Fault, WallMs};
use jaco_state::State;
use jaco_volumes_core::{AgeDuties, AgeRecord, primary_lost_since, standby_at};
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The notes must go on without a leader. A report that is still due is sent again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Tells the memory of a standby about each loss and return of its primary.
pub(super) async fn watch_primary(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> ! {
    loop {
        let seen = observe_primary(volumes, id, held);
        volumes.until(|state| lost_since(state, id) != seen).await;
    }
}

fn observe_primary(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> Option<WallMs> {
    let since = lost_since(&volumes.state(), id);
    lock(held).tracker.freshness.observe_primary(since, now());
    since
}

fn lost_since(state: &State, id: u64) -> Option<WallMs> {
    primary_lost_since(state, standby_at(state, id)?.0)
}

/// Runs for the life of the daemon, because a standby also ages while nothing maintains it.
pub(crate) async fn keep_ages(volumes: &Volumes) -> ! {
    let Some(boot_id) = task::blocking(jaco_kit::boot_id).await else {
        std::future::pending::<!>().await;
    };
    let mut records = BTreeMap::<u64, Option<AgeRecord>>::new();
    loop {
        // This node may become a member without a new state.
        let may_have_one = |state: &State| match volumes.cluster.me() {
            Some(_) => !own_standbys(volumes, state).is_empty(),
            None => !state.standbys.is_empty(),
        };
        volumes.until(may_have_one).await;
        let ids = own_standbys(volumes, &volumes.state());
        records.retain(|id, _| ids.contains(id));
        for id in ids {
            if let Entry::Vacant(unread) = records.entry(id) {
                unread.insert(read(volumes, id).await);
            }
        }
        let mut rounds = Vec::new();
        for (id, record) in &mut records {
            rounds.push(keep_age(volumes, *id, &boot_id, record));
        }
        join_all(rounds).await;
        sleep(CHECK_INTERVAL).await;
    }
}

fn own_standbys(volumes: &Volumes, state: &State) -> Vec<u64> {
    let me = volumes.cluster.me();
    let whole = state.standbys.values().filter_map(|standby| standby.whole());
    whole.filter(|place| Some(&place.node) == me.as_ref()).map(|place| place.id).collect()
}

async fn keep_age(volumes: &Volumes, id: u64, boot_id: &str, stored: &mut Option<AgeRecord>) {
    let state = volumes.state();
    let Some((standby, _)) = standby_at(&state, id) else { return };
    let duties = AgeDuties::of(&state, standby, boot_id, now());
    let held = volumes.standbys.held(id);
    let (record, report) = duties.next(&mut lock(&held).tracker, stored.as_ref());
    if let Some(record) = record {
        write(volumes, &record).await;
        *stored = Some(record);
    }
    let Some(step) = report else { return };
    let reported = timeout(REPORT_TIMEOUT, volumes.report(DataReport::Standby { id, step })).await;
    if let Ok(Err(fault)) = reported {
        tracing::warn!(id, %fault, "cannot report the age of a standby");
    }
}

async fn write(volumes: &Volumes, record: &AgeRecord) {
    let id = record.standby;
    let content = serde_json::to_vec(record).expect("records always serialise");
    if let Err(fault) = volumes.standby_ages.write(&id.to_string(), content).await {
        // After a boot, an earlier note would pass for the last moment before it.
        let is_removed = forget(volumes, id).await.is_ok();
        tracing::debug!(id, is_removed, %fault, "cannot note the age of a standby");
    }
}

/// Without its note a standby has no known age, so `auto` leaves it to the user.
async fn read(volumes: &Volumes, id: u64) -> Option<AgeRecord> {
    match volumes.standby_ages.read::<AgeRecord>(&id.to_string()).await {
        Ok(record) => record.filter(|record| record.standby == id),
        Err(fault) => {
            tracing::warn!(id, %fault, "cannot read the age of a standby");
            None
        }
    }
}

/// Learns the age from an earlier daemon of this boot. An agent has found the time `as_of`.
pub(super) async fn recall(volumes: &Volumes, id: u64, held: &Mutex<Held>, as_of: WallMs) {
    let noted = read(volumes, id).await;
    let boot_id = task::blocking(jaco_kit::boot_id).await;
    observe_primary(volumes, id, held);
    if let Some(record) = noted
        && Some(&record.boot_id) == boot_id.as_ref()
    {
        lock(held).tracker.freshness.recall(&record.age, as_of);
    }
}

pub(super) async fn forget(volumes: &Volumes, id: u64) -> Result<(), Fault> {
    volumes.standby_ages.remove(&id.to_string()).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn the_note_of_0_8_keeps_its_form() {
        samples::assert_round_trip::<AgeRecord>(&serde_json::json!({
            "standby": 384_000,
            "boot_id": "4c52d0e9-c389-4fbe-a0d9-a5c755afee3f",
            "age": {
                "as_of": 1_798_914_058_751_u64,
                "last": {
                    "arrived_at_ms": 8_369_184,
                    "age": 626,
                    "follows_log": true,
                    "log_lead": 0,
                    "precedes_boot": false,
                    "credited_at_ms": 8_367_555,
                },
                "loss": null,
            },
            "written_at_ms": 8_370_779,
            "leased_at": [{ "epoch": 1, "id": 0 }, 451],
        }));
    }
}
