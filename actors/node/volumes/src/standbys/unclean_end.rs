//! Keeps the [`StartRecord`] of each standby whose source is this node.

use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_model::Fault;
use jaco_model::entity::{GroupKey, Instance};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{PORT_COUNT_INTERVAL, StartRecord};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The least time between two updates, because a busy cluster has many new states each second.
const INTERVAL: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The records that are on the disk, by the id of the standby's place. A record ends with its standby,
/// because a new one has no data to lose.
pub(super) type StartRecords = BTreeMap<u64, StartRecord>;

/// The key of the one note, which has all records.
const NOTE: &str = "starts";

/// Fails if the data of a group on this node must not replace its standby, also after `patience`.
pub(crate) async fn wait(
    volumes: &Volumes,
    key: &GroupKey,
    patience: Duration,
) -> Result<(), Fault> {
    let deadline = Instant::now() + patience;
    loop {
        let result = check(volumes, key).await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn check(volumes: &Volumes, key: &GroupKey) -> Result<(), Fault> {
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
        if !has_standby {
            until_changed(&mut states).await;
            continue;
        }
        let records = update(volumes).await.unwrap_or_else(|fault| {
            tracing::warn!(%fault, "cannot note which services with a standby run");
            StartRecords::new()
        });
        sleep(INTERVAL).await;
        if !records.values().any(StartRecord::watches_a_start) {
            let _ = timeout(PORT_COUNT_INTERVAL, until_changed(&mut states)).await;
        }
    }
}

async fn until_changed<T>(states: &mut watch::Receiver<T>) {
    if states.changed().await.is_err() {
        std::future::pending::<!>().await;
    }
}

async fn update(volumes: &Volumes) -> Result<StartRecords, Fault> {
    let mut known = volumes.standbys.starts.lock().await;
    let old = match known.clone() {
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
            let container = instance.id.to_string();
            let activity = volumes.engine().await?.activity(&container).await;
            let activity = activity.map_err(engine_fault)?;
            record.observe(instance, activity.as_ref(), Mono(Clock::since_boot()));
        }
        for instance in record.begin_port_count(&state, &group, Mono(Clock::since_boot())) {
            // A failure must not keep the rest of the record from the disk.
            if let Ok(n_ports) = count_ports(volumes, instance).await {
                record.note_ports(instance, n_ports);
            }
        }
        new.insert(id, record);
    }
    let note = encode(&new);
    if note != encode(&old) {
        // After a write that fails or is canceled, only the disk knows what it has.
        *known = None;
        volumes.standby_starts.write(NOTE, note).await?;
    }
    Ok(known.insert(new).clone())
}

fn encode(records: &StartRecords) -> Vec<u8> {
    serde_json::to_vec(records).expect("a record is only text and numbers")
}

async fn count_ports(volumes: &Volumes, instance: &Instance) -> Result<usize, Fault> {
    volumes.engine().await?.count_ports(&instance.id.to_string()).await.map_err(engine_fault)
}

fn sourced_groups(volumes: &Volumes, state: &State) -> Vec<(u64, DataGroup)> {
    let me = volumes.cluster.me();
    let own = state.placed_standbys().filter(|(_, place)| Some(&place.source) == me.as_ref());
    own.filter_map(|(standby, place)| Some((place.id, state.group(&standby.group)?))).collect()
}
