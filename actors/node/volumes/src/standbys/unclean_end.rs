//! Keeps the [`StartRecord`] of each standby whose source is this node.

use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::entity::GroupKey;
use jaco_model::{Fault, InstanceId, Millis};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::StartRecord;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// The least time between two updates, because a busy cluster has many new states each second.
const INTERVAL: Duration = Duration::from_secs(1);

/// The records that are on the disk, by the id of the standby's place. A record ends with its standby,
/// because a new one has no data to lose.
pub(super) type StartRecords = BTreeMap<u64, StartRecord>;

/// The key of the one note, which has all records.
const NOTE: &str = "starts";

/// Fails while the data of a group on this node must not replace its standby.
pub(crate) async fn check(volumes: &Volumes, key: &GroupKey) -> Result<(), Fault> {
    let records = update(volumes).await?;
    let state = volumes.state();
    let Some((place, group)) = state.whole_standby(key).zip(state.group(key)) else {
        return Ok(());
    };
    records.get(&place.id).map_or(Ok(()), |record| record.check(&group))
}

/// Runs for the life of the daemon. Without a standby, only a new state wakes it.
pub(crate) async fn note_starts(volumes: &Volumes) -> ! {
    let mut states = volumes.cluster.states();
    loop {
        let has_standby = !sourced_groups(volumes, &states.borrow_and_update()).is_empty();
        if has_standby {
            if let Err(fault) = update(volumes).await {
                tracing::warn!(%fault, "cannot note which services with a standby run");
            }
            sleep(INTERVAL).await;
        }
        if states.changed().await.is_err() {
            std::future::pending::<!>().await;
        }
    }
}

async fn update(volumes: &Volumes) -> Result<StartRecords, Fault> {
    let mut known = volumes.standbys.starts.lock().await;
    let old = match known.take() {
        Some(old) => old,
        None => volumes.standby_starts.read(NOTE).await?.unwrap_or_default(),
    };
    let state = volumes.state();
    let boot_id = jaco_kit::boot_id().unwrap_or_default();
    // The state of a daemon that has just started may lack a standby, so only a later one ends a record.
    let newest = state.placed_standbys().map(|(_, place)| place.id).max().unwrap_or(0);
    let mut new = old.clone();
    new.retain(|id, _| *id > newest);
    for (id, group) in sourced_groups(volumes, &state) {
        let mut record = old.get(&id).cloned().unwrap_or_default();
        record.update(&state, &group, &boot_id);
        for instance in record.candidates(&state, &group) {
            record.observe(instance, uptime_once_started(volumes, &instance.id).await?);
        }
        new.insert(id, record);
    }
    if new != old {
        let note = serde_json::to_vec(&new).expect("a record is only text and numbers");
        volumes.standby_starts.write(NOTE, note).await?;
    }
    Ok(known.insert(new).clone())
}

/// Returns `None` for a container that does not run, or whose PostgreSQL may yet find damage.
async fn uptime_once_started(
    volumes: &Volumes,
    instance: &InstanceId,
) -> Result<Option<Millis>, Fault> {
    let engine = volumes.engine().await?;
    if !engine.runs_without_recovery(instance).await.map_err(engine_fault)? {
        return Ok(None);
    }
    engine.uptime(&instance.to_string()).await.map_err(engine_fault)
}

fn sourced_groups(volumes: &Volumes, state: &State) -> Vec<(u64, DataGroup)> {
    let me = volumes.cluster.me();
    let own = state.placed_standbys().filter(|(_, place)| Some(&place.source) == me.as_ref());
    own.filter_map(|(standby, place)| Some((place.id, state.group(&standby.group)?))).collect()
}
