//! The records of a node's kept logs in memory, and the lock under which each log changes.

use super::LineFilter;
use super::directory::LogDirectory;
use super::pack::pack;
use super::read::{self, KeptStream};
use crate::observe::logs::LogQuery;
use jaco_kit::{disk_use, task};
use jaco_model::{InstanceId, WallMs};
use jaco_runtime_core::kept_logs::KeptLog;
use jaco_state::State;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::{OnceCell, OwnedMutexGuard, watch};

/// The kept logs of this node.
#[derive(Clone, Debug)]
pub struct LogStore(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    root: PathBuf,
    states: OnceLock<watch::Receiver<Arc<State>>>,
    loaded: OnceCell<()>,
    entries: Mutex<BTreeMap<Key, Entry>>,
}

type Key = (WallMs, InstanceId);

#[derive(Debug)]
struct Entry {
    log: Arc<KeptLog>,
    /// Held while the log's files change.
    lock: Arc<tokio::sync::Mutex<()>>,
}

impl LogStore {
    /// The name of their directory, in that of the driver.
    pub const DIRECTORY: &str = "kept-logs";

    pub(crate) fn new(root: PathBuf) -> LogStore {
        LogStore(Arc::new(Shared { root, ..Shared::default() }))
    }

    /// Sets the source of the settings, the runs and the deletions. Only the first call counts.
    pub fn follow(&self, states: watch::Receiver<Arc<State>>) {
        self.0.states.get_or_init(|| states);
    }

    /// Returns the wanted logs in the order of their removal. Some may not be packed yet.
    pub async fn peek(&self, wanted: impl Fn(&KeptLog) -> bool) -> Vec<Arc<KeptLog>> {
        let state = self.state();
        let mut logs = self.records().await;
        logs.retain(|log| wanted(log) && !log.is_erased(&state));
        logs
    }

    /// Like [`LogStore::peek`], but packs the logs, so that they can be read.
    pub async fn list(&self, wanted: impl Fn(&KeptLog) -> bool) -> Vec<Arc<KeptLog>> {
        let logs = self.peek(wanted).await;
        for log in logs.iter().filter(|log| !log.is_packed) {
            self.pack(log).await;
        }
        logs.iter().filter_map(|log| self.current(log)).collect()
    }

    /// Streams the selected lines of a listed log, and the gaps among them. The tail is taken
    /// before the filter is applied.
    pub fn read(
        &self,
        log: &Arc<KeptLog>,
        query: &LogQuery,
        filter: Option<LineFilter>,
    ) -> KeptStream {
        read::stream(read::Selection::new(self, log, query), filter)
    }

    /// Returns the number of lines that `query` selects.
    pub async fn count(&self, log: &Arc<KeptLog>, query: &LogQuery) -> u64 {
        let selection = read::Selection::new(self, log, query);
        task::blocking(move || selection.find_tail().lines).await
    }

    pub(super) fn states(&self) -> Option<watch::Receiver<Arc<State>>> {
        self.0.states.get().cloned()
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.0.states.get().map(|states| states.borrow().clone()).unwrap_or_default()
    }

    pub(super) fn directory(&self, log: &KeptLog) -> LogDirectory {
        LogDirectory::of(&self.0.root, log)
    }

    /// Returns the used and the available bytes of the logs' disk.
    pub(super) async fn disk(&self) -> Option<(u64, u64)> {
        let root = self.0.root.clone();
        let nearest = move || root.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
        let disk = task::blocking(nearest).await.filter(|disk| disk.f_blocks > 0)?;
        Some(disk_use(&disk))
    }

    /// Returns all records, oldest first. The first call reads them from the disk.
    pub(super) async fn records(&self) -> Vec<Arc<KeptLog>> {
        if !self.0.loaded.initialized() {
            // A load removes leftovers, so no second one may begin if this caller is dropped.
            let store = self.clone();
            let load = async move { *store.0.loaded.get_or_init(|| store.load()).await };
            let _ = tokio::spawn(task::isolated("load-logs", load)).await;
        }
        self.entries().values().map(|entry| entry.log.clone()).collect()
    }

    async fn load(&self) {
        let root = self.0.root.clone();
        for log in task::blocking(move || LogDirectory::load_all(&root)).await {
            self.entries().insert(key(&log), Entry { log: Arc::new(log), lock: Arc::default() });
        }
    }

    /// Returns the latest record of a log.
    pub(super) fn current(&self, log: &KeptLog) -> Option<Arc<KeptLog>> {
        self.entries().get(&key(log)).map(|entry| entry.log.clone())
    }

    /// Adds a log, and returns its lock.
    pub(super) async fn insert(&self, log: KeptLog) -> OwnedMutexGuard<()> {
        let entry = Entry { log: Arc::new(log), lock: Arc::default() };
        let guard = entry.lock.clone().lock_owned().await;
        self.entries().insert(key(&entry.log), entry);
        guard
    }

    /// Changes the record in memory. The caller holds the log's lock.
    pub(super) fn publish(&self, log: KeptLog) {
        if let Some(entry) = self.entries().get_mut(&key(&log)) {
            entry.log = Arc::new(log);
        }
    }

    pub(super) async fn pack(&self, log: &KeptLog) {
        self.with_lock(log, |store, log| {
            if !log.is_packed {
                let directory = store.directory(log);
                let packed = pack(&directory, log.clone());
                directory.commit(&packed);
                store.publish(packed);
            }
        })
        .await;
    }

    pub(super) async fn replace(&self, log: &KeptLog, trimmed: KeptLog) {
        self.with_lock(log, move |store, log| {
            // A reader that misses a part then finds the reason.
            store.publish(trimmed.clone());
            store.directory(log).commit(&trimmed);
        })
        .await;
    }

    pub(super) async fn remove(&self, log: &KeptLog) {
        self.with_lock(log, |store, log| match store.directory(log).remove() {
            Ok(()) => drop(store.entries().remove(&key(log))),
            Err(error) => tracing::warn!(%error, instance = %log.instance, "cannot remove a log"),
        })
        .await;
    }

    /// Runs blocking work on the latest record of a log. It ends even if the caller is dropped.
    async fn with_lock(
        &self,
        log: &KeptLog,
        work: impl FnOnce(&LogStore, &KeptLog) + Send + 'static,
    ) {
        let lock = self.entries().get(&key(log)).map(|entry| entry.lock.clone());
        let Some(lock) = lock else { return };
        let guard = lock.lock_owned().await;
        let Some(log) = self.current(log) else { return };
        let store = self.clone();
        task::blocking(move || {
            work(&store, &log);
            drop(guard);
        })
        .await;
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Key, Entry>> {
        self.0.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(log: &KeptLog) -> Key {
    (log.removed_at, log.instance.clone())
}
