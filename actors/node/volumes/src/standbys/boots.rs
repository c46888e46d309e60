//! Keeps the [`BootRecord`] of a node that is the source of a standby, and reports its unclean boots.

use super::{interrupted, lock};
use crate::volumes::Volumes;
use jaco_kit::Stopwatch;
use jaco_model::entity::GroupKey;
use jaco_model::{Fault, Millis, NodeId};
use jaco_volumes_core::{BootRecord, DaemonStop, is_source};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The key of the one note.
const NOTE: &str = "boot";

/// The key of the note of 0.9.0, which has a [`FormerRecord`] for each standby.
const FORMER_NOTE: &str = "starts";

/// The time for which a request waits until the state has an unclean boot.
const PATIENCE: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// This daemon's knowledge of the boot in which it runs.
#[derive(Debug)]
pub(super) struct Boots {
    /// `None` until the note has been read. It is locked while the note is written.
    record: tokio::sync::Mutex<Option<BootRecord>>,
    stop: Mutex<DaemonStop>,
    since_start: Stopwatch,
}

impl Default for Boots {
    fn default() -> Boots {
        let stop = Mutex::new(DaemonStop::Alone);
        Boots { record: tokio::sync::Mutex::new(None), stop, since_start: Stopwatch::start() }
    }
}

impl Boots {
    fn uptime(&self) -> Millis {
        self.since_start.elapsed().into()
    }
}

#[derive(Deserialize)]
struct FormerRecord {
    boot_id: String,
    /// The services that had not finished starting since a boot.
    awaited: Vec<String>,
}

impl Volumes {
    /// Tells the next daemon that this one stops because its host does. Call it before
    /// [`Volumes::close`].
    pub fn plan_host_shutdown(&self) {
        *lock(&self.standbys.boots.stop) = DaemonStop::WithHost;
    }
}

/// Fails if the data of a group on this node must not replace its standby, also after a short wait.
pub(crate) async fn until_recorded(volumes: &Volumes, key: &GroupKey) -> Result<(), Fault> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let result = check(volumes, key).await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn check(volumes: &Volumes, key: &GroupKey) -> Result<(), Fault> {
    let me = volumes.member()?;
    let boots = &volumes.standbys.boots;
    let record = boots.record.lock().await;
    let state = volumes.state();
    if state.standbys.get(key).is_none_or(|standby| standby.place.is_none()) {
        return Ok(());
    }
    let Some(record) = record.as_ref() else {
        return Err(interrupted("its daemon has yet to find out how its last boot has ended"));
    };
    record.check((&state, &me), key, volumes.cluster.now(), boots.uptime())
}

/// Runs for the life of the daemon. Without an unclean boot, only a new state wakes it.
pub(crate) async fn report_unclean(volumes: &Volumes) -> ! {
    // A note must follow each boot, or else a later standby would take an old crash for a new one.
    let notes = &volumes.standby_starts;
    if notes.has(NOTE).await == Ok(false) && notes.has(FORMER_NOTE).await == Ok(false) {
        volumes.until(|state| volumes.cluster.me().is_some_and(|me| is_source(state, &me))).await;
    }
    let mut record = record_of_this_daemon(volumes).await;
    store(volumes, &record).await;
    loop {
        let me = || volumes.cluster.me();
        volumes.until(|state| me().is_some_and(|me| record.is_unreported(state, &me))).await;
        if let Some(me) = me() {
            answer_unclean_boot(volumes, &me, &mut record).await;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn record_of_this_daemon(volumes: &Volumes) -> BootRecord {
    let (engine, driver) = loop {
        // Each call waits for a while. No data leaves a node without its engine.
        if let Ok(engine) = volumes.engine().await
            && let Ok(driver) = volumes.driver()
        {
            break (engine, driver);
        }
    };
    let containers = driver.first_listing().containers().await;
    let has_live_restore = engine.facts().await.is_ok_and(|facts| facts.has_live_restore);
    let boot_id = jaco_kit::boot_id().unwrap_or_default();
    match read_note(volumes, &boot_id).await {
        Ok(Some(last)) => last.next(&boot_id, &containers, has_live_restore),
        Ok(None) => BootRecord::clean(&boot_id),
        // The crash that has damaged the note may have damaged the data too.
        Err(fault) => {
            tracing::warn!(%fault, "cannot tell how the last boot has ended, so it counts as unclean");
            BootRecord::unclean(&boot_id)
        }
    }
}

/// Reports the boot, or in a cluster that takes no such report ends its holds when they are over.
async fn answer_unclean_boot(volumes: &Volumes, me: &NodeId, record: &mut BootRecord) {
    let state = volumes.state();
    let uptime = volumes.standbys.boots.uptime();
    if let Some(report) = record.due_report(&state, me) {
        if let Err(fault) = volumes.report(report).await {
            tracing::warn!(%fault, "cannot report an unclean boot");
            sleep(PATIENCE).await;
        }
    } else if let Some(released) = record.after_holds((&state, me), volumes.cluster.now(), uptime) {
        *record = released;
        store(volumes, record).await;
    }
}

async fn store(volumes: &Volumes, record: &BootRecord) {
    let mut known = volumes.standbys.boots.record.lock().await;
    write_note(volumes, record).await;
    *known = Some(record.clone());
}

/// Notes that this daemon ends in an orderly way.
pub(crate) async fn note_stop(volumes: &Volumes) {
    let boots = &volumes.standbys.boots;
    let stop = *lock(&boots.stop);
    if let Some(record) = boots.record.lock().await.as_ref() {
        write_note(volumes, &record.stopped(stop)).await;
    }
}

/// The note of 0.9.0 is the later one if both exist, because [`write_note`] removes it.
async fn read_note(volumes: &Volumes, boot_id: &str) -> Result<Option<BootRecord>, Fault> {
    let former = volumes.standby_starts.read::<BTreeMap<u64, FormerRecord>>(FORMER_NOTE).await?;
    let Some(former) = former else { return volumes.standby_starts.read(NOTE).await };
    // That version has not noted its stops, so each boot since counts as unclean.
    let is_unclean =
        |record: &FormerRecord| record.boot_id != boot_id || !record.awaited.is_empty();
    Ok(former.values().any(is_unclean).then(|| BootRecord::unclean(boot_id)))
}

/// A failure holds nothing up, because a service must be able to leave a disk that is full. The note
/// that stays then makes a later boot count as unclean, unless the engine has seen all writers end.
async fn write_note(volumes: &Volumes, record: &BootRecord) {
    let notes = &volumes.standby_starts;
    let content = serde_json::to_vec(record).expect("a record is only text");
    let written = async {
        notes.write(NOTE, content).await?;
        notes.remove(FORMER_NOTE).await
    };
    if let Err(fault) = written.await {
        tracing::warn!(%fault, "cannot note the present boot");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[tokio::test]
    async fn the_note_of_the_last_release_tells_of_a_boot_and_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        for (awaited, boot_id, is_unclean) in
            [("", "one", false), ("", "two", true), ("\"db\"", "one", true)]
        {
            let note = format!(
                r#"{{"7000":{{"boot_id":"one","running":["db"],"awaited":[{awaited}],"port_counts":{{"db":1}}}}}}"#
            );
            volumes.standby_starts.write(FORMER_NOTE, note.into_bytes()).await.unwrap();
            let expected = is_unclean.then(|| BootRecord::unclean(boot_id));
            assert_eq!(read_note(&volumes, boot_id).await, Ok(expected));

            write_note(&volumes, &BootRecord::clean(boot_id)).await;
            assert_eq!(read_note(&volumes, boot_id).await, Ok(Some(BootRecord::clean(boot_id))));
        }
    }
}
