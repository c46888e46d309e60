//! The upkeep of kept logs: removes those of deleted deployments, packs, and applies retention.

use super::LogStore;
use super::save::now;
use crate::driver::DriverHandle;
use crate::observe::saved_logs::SavedLogs;
use jaco_kit::Clock;
use jaco_model::WallMs;
use jaco_runtime_core::LogSettings;
use jaco_runtime_core::kept_logs::{Change, KeptLog, disk_shortfall, is_time_to_pack, retain};
use std::time::Duration;
use tokio::time::timeout;

const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// The least time between two attempts to make room, each of which lists the whole content store.
const MAKE_ROOM_EVERY_MS: u64 = 30_000;
const GARBAGE_TIMEOUT: Duration = Duration::from_secs(20);

impl DriverHandle {
    /// Runs for as long as the states that the store follows.
    pub async fn sweep_logs(self) {
        let store = self.log_store();
        let Some(mut states) = store.states() else { return };
        // The first removal should not wait for the records.
        store.records().await;
        let mut erasures = store.state().log_erasures.clone();
        let mut make_room_at_ms = 0;
        loop {
            let erased = states.wait_for(|state| state.log_erasures != erasures);
            let is_due = match timeout(SWEEP_EVERY, erased).await {
                Ok(Ok(_)) => false,
                Ok(Err(_)) => return,
                Err(_) => true,
            };
            erasures = store.state().log_erasures.clone();
            erase(store, &self.saved_logs()).await;
            // An early state of a starting daemon may lack the settings.
            if is_due && store.state().cluster.is_some() {
                pack_due(store, now()).await;
                let mut shortfall_bytes = 0;
                if Clock::since_boot() >= make_room_at_ms && shortfall(store).await > 0 {
                    shortfall_bytes = self.shortfall_without_garbage().await;
                    make_room_at_ms = Clock::since_boot() + MAKE_ROOM_EVERY_MS;
                }
                trim(store, LogSettings::of(&store.state()), shortfall_bytes, now()).await;
            }
        }
    }

    /// Logs exist nowhere else, so all that can be fetched again goes before them.
    async fn shortfall_without_garbage(&self) -> u64 {
        if let Some(content) = &self.config().content {
            let _ = timeout(GARBAGE_TIMEOUT, content.remove_garbage()).await;
        }
        shortfall(self.log_store()).await
    }
}

pub(super) async fn erase(store: &LogStore, last_lines: &SavedLogs) {
    let state = store.state();
    for log in store.records().await.iter().filter(|log| log.is_erased(&state)) {
        last_lines.remove_up_to(&log.instance).await;
        store.remove(log).await;
    }
}

pub(super) async fn pack_due(store: &LogStore, now: WallMs) {
    let mut waiting = store.records().await;
    waiting.retain(|log| !log.is_packed);
    let Some((oldest, newest)) = waiting.first().zip(waiting.last()) else { return };
    if is_time_to_pack(oldest.removed_at, newest.removed_at, now) || shortfall(store).await > 0 {
        for log in &waiting {
            store.pack(log).await;
        }
    }
}

pub(super) async fn trim(
    store: &LogStore,
    settings: LogSettings,
    shortfall_bytes: u64,
    now: WallMs,
) {
    let records = store.records().await;
    let logs: Vec<&KeptLog> =
        records.iter().map(AsRef::as_ref).filter(|log| log.is_packed).collect();
    for change in retain(&logs, settings, shortfall_bytes, now) {
        match change {
            Change::Replace(index, trimmed) => store.replace(logs[index], *trimmed).await,
            Change::Remove(index) => store.remove(logs[index]).await,
        }
    }
}

async fn shortfall(store: &LogStore) -> u64 {
    store.disk().await.map_or(0, |(used, available)| disk_shortfall(used, available))
}
