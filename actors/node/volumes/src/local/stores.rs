//! The files of a local repository for an agent: to write within the budget, or to read from any node.

use super::files::{LocalBackups, removed};
use crate::agent::{Agent, Mounts, split, unexpected};
use crate::directory::{DirectoryStore, relay_calls};
use crate::volumes::Volumes;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use jaco_agents::{create_private, unusable};
use jaco_kit::task;
use jaco_model::catalog::Catalog;
use jaco_model::local_backup::RepositoryKey;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Items, Method, Raw, StreamCall};
use jaco_targets::{Directory, Store};
use jaco_volumes_core::LocalRoom;
use jaco_wire::agent::{Answer, DAMAGE_DIRECTORY, Outcome, Repository, StoreRequest, Task};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use tokio::sync::OwnedRwLockReadGuard;

/// It protects nothing. It has the form of a generated one, whose key is cheap to derive.
const PASSWORD: &str = "00000000000000000000000000000000";

/// The requests of another node that are served at a time.
const REQUESTS_AT_ONCE: usize = 4;

/// Opens a repository on its node for reading. The items are those of a directory's stream.
#[derive(Serialize, Deserialize)]
pub(crate) struct ServeLocalBackups {
    key: RepositoryKey,
}

impl StreamCall for ServeLocalBackups {
    const METHOD: Method = Method::ServeLocalBackups;
    type Input = Raw;
    type Output = Raw;
}

/// The work that writes to a repository.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writing {
    Backup,
    /// It has to write an index even when the budget is spent.
    Prune,
}

/// Refuses each write that would exceed the budget or fill the disk.
struct Guarded {
    files: Arc<dyn Store>,
    local: Arc<LocalBackups>,
    key: RepositoryKey,
    writing: Writing,
}

/// Changes no file, and keeps prunes away while it exists.
struct ReadOnly {
    files: Arc<dyn Store>,
    local: Arc<LocalBackups>,
    key: RepositoryKey,
    _shared: OwnedRwLockReadGuard<()>,
}

/// Returns what an agent needs to open a local repository.
pub(crate) fn repository(must_exist: bool) -> Repository {
    Repository { password: SecretText::new(PASSWORD), must_exist, is_owned: true }
}

impl Volumes {
    /// Returns the backups of a local repository on any node, after reading all their data. Its node
    /// starts a damaged repository anew.
    pub async fn check_local(self, key: RepositoryKey) -> Result<Catalog, Fault> {
        let worker = self.worker.clone();
        let checked = worker.run(async move {
            let _reader = self.admit_reader().await?;
            let store = self.open_local(key).await?;
            let agent =
                Agent::start(&self, Mounts::default(), Task::Check(repository(true))).await?;
            match agent.run(Some(&*store), &()).await? {
                Outcome::Listed(catalog) => Ok(catalog),
                other => Err(unexpected(&other)),
            }
        });
        checked.await
    }

    pub(crate) async fn open_local_backup(
        &self,
        id: &str,
    ) -> Result<(Arc<dyn Store>, Repository), Fault> {
        let key = self.state().find_local_backup(id).map(|(found, _)| found.key.clone());
        Ok((self.open_local(key.ok_or_else(removed)?).await?, repository(true)))
    }

    /// The caller has the repository's lock, and has stored its record.
    pub(crate) async fn open_local_to_write(
        &self,
        key: &RepositoryKey,
        writing: Writing,
    ) -> Result<Arc<dyn Store>, Fault> {
        let path = self.local.repository_directory(key);
        let files = task::blocking(move || {
            create_private(&path).map_err(|error| unusable(&path, &error))?;
            Directory::open(&path)
        });
        let files = files.await?.into_store();
        Ok(Arc::new(Guarded { files, local: self.local.clone(), key: key.clone(), writing }))
    }

    async fn open_local(&self, key: RepositoryKey) -> Result<Arc<dyn Store>, Fault> {
        if self.cluster.me().as_ref() == Some(&key.node) {
            return open_to_read(self, key).await;
        }
        let node = key.node.clone();
        let connect = |input| self.cluster.rpc().duplex(&node, ServeLocalBackups { key }, input);
        Ok(Arc::new(DirectoryStore::over(connect)))
    }
}

impl ServeLocalBackups {
    pub(crate) fn serve(self, volumes: Volumes, input: Items<Raw>) -> Items<Raw> {
        volumes.worker.clone().stream(|output| async move {
            let store = open_to_read(&volumes, self.key).await?;
            let answer = move |_: usize, frame: Result<(StoreRequest, Bytes), Fault>| {
                let store = store.clone();
                async move {
                    let (request, payload) = frame?;
                    Ok(split(store.call(request, payload).await))
                }
            };
            relay_calls(input, output, REQUESTS_AT_ONCE, answer).await
        })
    }
}

/// Opens only a repository that both the node's records and its state have, so a key names no other path.
async fn open_to_read(volumes: &Volumes, key: RepositoryKey) -> Result<Arc<dyn Store>, Fault> {
    let local = volumes.local.clone();
    let shared = local.lock(&key).read_owned().await;
    let is_listed = volumes.state().local_repositories.get(&key).is_some_and(|own| !own.is_erased);
    if !is_listed || local.record(&key).is_none() {
        return Err(removed());
    }
    let path = local.repository_directory(&key);
    let files = task::blocking(move || Directory::open(&path)).await?.into_store();
    Ok(Arc::new(ReadOnly { files, local, key, _shared: shared }))
}

impl Guarded {
    /// Counts the bytes before they are written, because writes overlap.
    async fn take_room(&self, bytes: u64) -> Result<(), Fault> {
        let disk = self.local.disk().await?;
        let mut result = Err(removed());
        self.local.change_quietly(|store| {
            let has_room = match self.writing {
                Writing::Backup => bytes <= LocalRoom::free(store, disk).in_budget.min(disk.room()),
                Writing::Prune => !disk.is_under_pressure(),
            };
            let Some(record) = store.records.get_mut(&self.key) else { return };
            if has_room {
                record.bytes += bytes;
                result = Ok(());
            } else {
                result =
                    Err(Fault::new(ErrorCode::NoSpace, "the room for local backups is used up"));
            }
        });
        result
    }
}

impl Store for Guarded {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            if matches!(request, StoreRequest::Write { .. }) {
                self.take_room(payload.len() as u64).await?;
            }
            self.files.call(request, payload).await
        })
    }
}

impl Store for ReadOnly {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            match &request {
                StoreRequest::Read { .. } | StoreRequest::List { .. } => {
                    self.files.call(request, payload).await
                }
                StoreRequest::Write { path } if Path::new(path).starts_with(DAMAGE_DIRECTORY) => {
                    self.local.save(&self.key, |record| record.is_damaged = true).await?;
                    Ok((Answer::Done, Bytes::new()))
                }
                StoreRequest::Write { .. } | StoreRequest::Remove { .. } => {
                    Err(Fault::new(ErrorCode::ValidationFailed, "a reader changes no local backup"))
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::local_backup::Incarnation;
    use jaco_volumes_core::LocalRecord;

    /// Returns a store whose one repository has used up the budget.
    fn spent(directory: &Path) -> (Arc<dyn Store>, Arc<LocalBackups>, RepositoryKey) {
        let local = Arc::new(LocalBackups::new(directory));
        let key = RepositoryKey {
            deployment: "shop".into(),
            incarnation: Incarnation(1),
            node: "a".into(),
        };
        let record = LocalRecord { bytes: 1 << 60, ..LocalRecord::new(key.clone()) };
        local.change_quietly(|store| _ = store.records.insert(key.clone(), record));
        (Directory::open(directory).unwrap().into_store(), local, key)
    }

    async fn write(store: &dyn Store, path: &str) -> Option<ErrorCode> {
        let request = StoreRequest::Write { path: path.to_owned() };
        store.call(request, Bytes::from_static(b"new")).await.err().map(|fault| fault.code)
    }

    #[tokio::test]
    async fn a_backup_writes_nothing_beyond_the_budget_or_after_an_eviction() {
        let directory = tempfile::tempdir().unwrap();
        let (files, local, key) = spent(directory.path());
        let store = Guarded { files, local: local.clone(), key, writing: Writing::Backup };
        assert_eq!(write(&store, "config").await, Some(ErrorCode::NoSpace));
        local.change_quietly(|store| store.records.clear());
        assert_eq!(write(&store, "config").await, Some(ErrorCode::TargetMissing));
        assert!(!directory.path().join("config").try_exists().unwrap());
    }

    #[tokio::test]
    async fn a_reader_changes_no_file_and_can_only_note_damage() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config");
        std::fs::write(&config, "old").unwrap();
        let (files, local, key) = spent(directory.path());
        let shared = local.lock(&key).read_owned().await;
        let store = ReadOnly { files, local: local.clone(), key: key.clone(), _shared: shared };
        assert_eq!(write(&store, "config").await, Some(ErrorCode::ValidationFailed));
        let remove = StoreRequest::Remove { path: "config".to_owned() };
        assert!(store.call(remove, Bytes::new()).await.is_err());
        assert_eq!(std::fs::read(&config).unwrap(), b"old");

        assert_eq!(write(&store, "jaco-damage/ab").await, None);
        assert!(local.record(&key).unwrap().is_damaged);
        assert!(local.lock(&key).try_write().is_err(), "a prune waits for the reader");
    }
}
