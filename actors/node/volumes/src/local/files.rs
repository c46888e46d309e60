//! [`LocalBackups`]: the directory `local-backups`, and the records of it in memory.
//!
//! ```text
//! <cluster id>/<deployment>.<incarnation>/record.json
//! <cluster id>/<deployment>.<incarnation>/repository/
//! ```

use crate::notes::unreadable;
use crate::standbys::lock;
use jaco_agents::{create_private, unusable};
use jaco_kit::task;
use jaco_model::local_backup::{Incarnation, LOCAL_KEPT, RepositoryKey};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_runtime::FileSystem;
use jaco_state::State;
use jaco_volumes_core::{Disk, LocalRecord, LocalStore, Stray, Upkeep};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::sync::{RwLock, watch};

const RECORD: &str = "record.json";
const REPOSITORY: &str = "repository";

/// The local backups of this node.
#[derive(Debug)]
pub(crate) struct LocalBackups {
    root: PathBuf,
    cluster: Mutex<String>,
    pub(crate) store: watch::Sender<LocalStore>,
    /// True once the leftovers of the previous daemon are gone.
    pub(crate) is_recovered: watch::Sender<bool>,
    /// Backups and readers share a repository. A prune or a removal needs it alone.
    locks: Mutex<BTreeMap<RepositoryKey, Arc<RwLock<()>>>>,
    /// Orders the changes to records and directories. A thread keeps it if its caller is cancelled.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl LocalBackups {
    pub(crate) fn new(data_dir: &Path) -> LocalBackups {
        LocalBackups {
            root: data_dir.join("local-backups"),
            cluster: Mutex::default(),
            store: watch::Sender::default(),
            is_recovered: watch::Sender::new(false),
            locks: Mutex::default(),
            turn: Arc::default(),
        }
    }

    /// Reads the directory. `member` has the ids of the cluster and of this node.
    pub(super) async fn load(&self, member: Option<(String, NodeId)>, state: Arc<State>) {
        let _turn = self.turn.lock().await;
        *lock(&self.cluster) = member.clone().map(|(cluster, _)| cluster).unwrap_or_default();
        let root = self.root.clone();
        let store = task::blocking(move || read_store(&root, member.as_ref(), &state)).await;
        self.store.send_replace(store);
    }

    pub(crate) fn record(&self, key: &RepositoryKey) -> Option<LocalRecord> {
        self.store.borrow().records.get(key).cloned()
    }

    pub(crate) fn lock(&self, key: &RepositoryKey) -> Arc<RwLock<()>> {
        let mut locks = lock(&self.locks);
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry(key.clone()).or_default().clone()
    }

    /// Makes a change that no loop has to wake for.
    pub(crate) fn change_quietly(&self, change: impl FnOnce(&mut LocalStore)) {
        self.store.send_if_modified(|store| {
            change(store);
            false
        });
    }

    pub(crate) async fn disk(&self) -> Result<Disk, Fault> {
        let root = self.root.clone();
        let found = task::blocking(move || match FileSystem::at(&root) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                FileSystem::at(root.parent().unwrap_or(&root))
            }
            found => found,
        });
        let found = found.await.map_err(|error| unreadable(&self.root, &error))?;
        Ok(disk_of(&found))
    }

    /// Changes a record and stores it. The change stays in memory if the disk refuses it.
    pub(crate) async fn save(
        &self,
        key: &RepositoryKey,
        change: impl FnOnce(&mut LocalRecord),
    ) -> Result<(), Fault> {
        let turn = self.turn.clone().lock_owned().await;
        let mut json = None;
        self.store.send_modify(|store| {
            if let Some(record) = store.records.get_mut(key) {
                change(record);
                json = Some(serde_json::to_vec(record).expect("a record is JSON"));
            }
        });
        let json = json.ok_or_else(removed)?;
        let directory = self.directory(key);
        task::blocking(move || {
            let _turn = turn;
            let file = directory.join(RECORD);
            let written =
                create_private(&directory).and_then(|()| jaco_kit::write_atomic(&file, &json));
            written.map_err(|error| unusable(&directory, &error))
        })
        .await
    }

    /// Counts the bytes of a repository anew.
    pub(crate) async fn measure(&self, key: &RepositoryKey) {
        let directory = self.repository_directory(key);
        let bytes = task::blocking(move || bytes_below(&directory)).await;
        self.change_quietly(|store| {
            if let Some(record) = store.records.get_mut(key) {
                record.bytes = bytes;
            }
        });
    }

    /// Changes the memory first, so a step that the disk refuses is not chosen again. The next daemon
    /// finds its leftovers.
    pub(crate) async fn perform(&self, step: Upkeep) {
        match step {
            Upkeep::RemoveStray(directory) => {
                let forget = |store: &mut LocalStore| {
                    store.strays.retain(|stray| stray.directory != directory);
                };
                self.remove(self.root.join(&directory), forget).await;
            }
            Upkeep::Evict(key) => {
                tracing::warn!(deployment = %key.deployment, "removing local backups to make room");
                self.change_quietly(|store| _ = store.evicted.insert(key.clone()));
                self.remove_with_record(&key).await;
            }
            Upkeep::Erase(key) => self.remove_with_record(&key).await,
            Upkeep::Remove(key) => {
                let Ok(_exclusive) = self.lock(&key).try_write_owned() else { return };
                self.remove_with_record(&key).await;
            }
            Upkeep::Clear(key) => {
                let Ok(_exclusive) = self.lock(&key).try_write_owned() else { return };
                self.remove(self.repository_directory(&key), |_| ()).await;
                warn_unless_saved(self.save(&key, LocalRecord::clear).await);
            }
            Upkeep::Keep(key, kept) => {
                let Ok(_exclusive) = self.lock(&key).try_write_owned() else { return };
                let saved = self.save(&key, |record| {
                    record.repository.backups = kept;
                    record.needs_prune = true;
                });
                warn_unless_saved(saved.await);
            }
        }
    }

    async fn remove_with_record(&self, key: &RepositoryKey) {
        self.remove(self.directory(key), |store| _ = store.records.remove(key)).await;
    }

    async fn remove(&self, directory: PathBuf, forget: impl FnOnce(&mut LocalStore)) {
        let turn = self.turn.clone().lock_owned().await;
        self.store.send_modify(forget);
        task::blocking(move || {
            let _turn = turn;
            // Without this file, the rest of an interrupted removal passes for no repository.
            for repository in [directory.join(REPOSITORY), directory.clone()] {
                let _ = fs::remove_file(repository.join("config"));
            }
            // A write that is under way may add one more file.
            let removed =
                fs::remove_dir_all(&directory).or_else(|_| fs::remove_dir_all(&directory));
            if let Err(error) = removed
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(?directory, %error, "cannot remove local backups");
            }
        })
        .await;
    }

    pub(super) fn repository_directory(&self, key: &RepositoryKey) -> PathBuf {
        self.directory(key).join(REPOSITORY)
    }

    fn directory(&self, key: &RepositoryKey) -> PathBuf {
        let name = format!("{}.{}", key.deployment, key.incarnation.0);
        self.root.join(lock(&self.cluster).as_str()).join(name)
    }
}

pub(crate) fn disk_of(file_system: &FileSystem) -> Disk {
    Disk {
        used: file_system.used_bytes,
        available: file_system.available_bytes,
        used_inodes: file_system.used_inodes,
        available_inodes: file_system.available_inodes,
    }
}

pub(super) fn removed() -> Fault {
    Fault::new(ErrorCode::TargetMissing, "the host has removed these local backups")
}

fn warn_unless_saved(result: Result<(), Fault>) {
    if let Err(fault) = result {
        tracing::warn!(%fault, "cannot store the record of local backups");
    }
}

fn read_store(root: &Path, member: Option<&(String, NodeId)>, state: &State) -> LocalStore {
    let mut store = LocalStore::default();
    for cluster in names_in(root) {
        for name in names_in(&root.join(&cluster)) {
            let directory = root.join(&cluster).join(&name);
            let seconds = fs::metadata(&directory).map_or(0, |found| found.mtime());
            let changed_at = WallMs(u64::try_from(seconds).unwrap_or(0) * 1_000);
            let bytes = bytes_below(&directory.join(REPOSITORY));
            let own = member.filter(|(own, _)| *own == cluster);
            let Some(key) = own.and_then(|(_, me)| key_of(&name, me)) else {
                let directory = format!("{cluster}/{name}");
                store.strays.push(Stray { directory, bytes, changed_at });
                continue;
            };
            let mut record =
                read_record(&directory).unwrap_or_else(|| lost_record(&key, state, changed_at));
            // The host may have joined again as another node.
            record.repository.key = key.clone();
            if matches!(directory.join(REPOSITORY).join("config").try_exists(), Ok(false)) {
                record.clear();
            }
            store.records.insert(key, LocalRecord { bytes, ..record });
        }
    }
    store
}

fn key_of(name: &str, me: &NodeId) -> Option<RepositoryKey> {
    let (deployment, incarnation) = name.rsplit_once('.')?;
    let incarnation = Incarnation(incarnation.parse().ok()?);
    Some(RepositoryKey { deployment: deployment.into(), incarnation, node: me.clone() })
}

fn read_record(directory: &Path) -> Option<LocalRecord> {
    serde_json::from_slice(&fs::read(directory.join(RECORD)).ok()?).ok()
}

/// Returns the state's copy in the place of a record that cannot be read. That may lack backups.
fn lost_record(key: &RepositoryKey, state: &State, changed_at: WallMs) -> LocalRecord {
    tracing::warn!(deployment = %key.deployment, "the record of local backups cannot be read");
    match state.local_repositories.get(key) {
        Some(copy) => LocalRecord { needs_prune: true, ..LocalRecord::of((**copy).clone()) },
        None => LocalRecord {
            needs_prune: true,
            keeps_all_until: Some(changed_at.after(LOCAL_KEPT)),
            ..LocalRecord::new(key.clone())
        },
    }
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn bytes_below(directory: &Path) -> u64 {
    let bytes_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(bytes_of).sum()
}
