//! Opens and creates the restic repository of a group, and describes its snapshots.

mod key;
mod packer;

use crate::backend::Backend;
use crate::daemon::Daemon;
use jaco_model::catalog::{Catalog, History};
use jaco_model::entity::{Backup, Contents};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_wal::WalSpan;
use rustic_core::repofile::{Chunker, ConfigFile, SnapshotFile};
use rustic_core::{
    ConfigOptions, Credentials, FileType, KeyOptions, OpenStatus, ReadBackend, Repository,
    RepositoryBackends, RepositoryOptions, RusticError, RusticResult, WriteBackend,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

pub(crate) use packer::{Packer, Written};

/// Each chunk of a file has this size, except its last.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// About a dozen packs of data are in memory during a backup.
const DATA_PACK_BYTES: u32 = 4 << 20;

/// Packs grow by this many times the root of the repository's size, which bounds their listing.
const DATA_PACK_GROWTH: u32 = 8;

/// Packs reach this size at about 2 TB.
const DATA_PACK_BYTES_MAX: u32 = 16 << 20;

/// Packs of trees are read whole.
const TREE_PACK_BYTES: u32 = 1 << 20;

/// Returns `None` if the repository is absent and was never seen.
pub(crate) fn open(
    daemon: &Daemon,
    wanted: &jaco_wire::agent::Repository,
) -> Result<Option<Repository<OpenStatus>>, Fault> {
    open_through(&Backend::new(daemon), wanted)
}

fn open_through(
    backend: &Arc<Backend>,
    wanted: &jaco_wire::agent::Repository,
) -> Result<Option<Repository<OpenStatus>>, Fault> {
    let closed = closed(backend.clone()).map_err(fault)?;
    if closed.config_id().map_err(fault)?.is_none() {
        if wanted.must_exist {
            return Err(missing("the repository is gone from its target"));
        }
        return Ok(None);
    }
    closed.open(&Credentials::password(wanted.password.reveal())).map(Some).map_err(fault)
}

pub(crate) fn closed(backend: Arc<dyn WriteBackend>) -> RusticResult<Repository<()>> {
    let options = RepositoryOptions::default().no_cache(true);
    Repository::new(&options, &RepositoryBackends::new(backend, None))
}

fn missing(message: &str) -> Fault {
    Fault::new(ErrorCode::TargetMissing, message).with(
        "hint",
        "mount the target's storage or put its files back, or back up to a new target",
    )
}

/// A repository, and the backend through which it was opened.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) backend: Arc<Backend>,
    pub(crate) repository: Repository<OpenStatus>,
}

/// The snapshots of a repository.
pub(crate) struct Snapshots {
    /// The oldest comes first.
    pub(crate) readable: Vec<SnapshotFile>,
    /// The ids of those whose file is damaged.
    pub(crate) unreadable: Vec<String>,
}

impl Opened {
    /// Returns `None` if the repository is absent and was never seen.
    pub(crate) fn open(
        daemon: &Daemon,
        wanted: &jaco_wire::agent::Repository,
    ) -> Result<Option<Opened>, Fault> {
        let backend = Backend::new(daemon);
        Ok(open_through(&backend, wanted)?.map(|repository| Opened { backend, repository }))
    }

    pub(crate) fn open_or_create(
        backend: Arc<Backend>,
        wanted: &jaco_wire::agent::Repository,
    ) -> Result<Opened, Fault> {
        let repository = match open_through(&backend, wanted)? {
            Some(repository) => repository,
            None => create(&backend, wanted.password.reveal())?,
        };
        Ok(Opened { backend, repository })
    }

    /// Returns the repository with this agent's sizes of packs and chunks. They are not stored,
    /// because the backend keeps the configuration in memory.
    pub(crate) fn tuned(&self, chunker: Chunker) -> Result<Repository<OpenStatus>, Fault> {
        let config = ConfigFile {
            chunker: Some(chunker),
            chunk_size: Some(CHUNK_BYTES),
            chunk_min_size: Some(512 << 10),
            chunk_max_size: Some(2 << 20),
            datapack_size: Some(DATA_PACK_BYTES),
            datapack_growfactor: Some(DATA_PACK_GROWTH),
            datapack_size_limit: Some(DATA_PACK_BYTES_MAX),
            treepack_size: Some(TREE_PACK_BYTES),
            treepack_growfactor: Some(0),
            // It would decrypt and decompress each blob at once, at half the cost of storing it.
            extra_verify: Some(false),
            ..self.repository.config().clone()
        };
        let key = Credentials::Masterkey(self.repository.key());
        let closed = closed(self.backend.clone()).map_err(fault)?;
        closed.init_with_config(&key, &KeyOptions::default(), config).map_err(fault)
    }

    /// Reads all snapshots. A damaged one must prevent neither a list nor a new backup.
    pub(crate) fn snapshots(&self) -> Result<Snapshots, Fault> {
        let mut unread = self.checked(self.backend.read_ahead(FileType::Snapshot))?;
        let ids = unread.iter().map(|id| (*id).into()).collect();
        let files = self.checked(self.repository.stream_files_list::<SnapshotFile>(ids))?.flatten();
        let mut snapshots = Vec::from_iter(files.map(|(id, file)| SnapshotFile { id, ..file }));
        snapshots.sort_by_cached_key(|snapshot| {
            let history = Description::of(snapshot).and_then(|description| description.history);
            (snapshot.time.timestamp(), history.map(|history| history.sequence), snapshot.id)
        });
        unread.retain(|id| snapshots.iter().all(|snapshot| *snapshot.id != *id));
        if !unread.is_empty() {
            // A backup may have forgotten them meanwhile.
            let present = self.checked(self.backend.list(FileType::Snapshot))?;
            unread.retain(|id| present.contains(id));
        }
        self.backend.failure.check()?;
        let unreadable = unread.iter().map(|id| id.to_hex().as_str().to_owned()).collect();
        Ok(Snapshots { readable: snapshots, unreadable })
    }

    /// Returns the first fault of the task, even if rustic has ignored it, or else the result.
    pub(crate) fn checked<T>(&self, result: RusticResult<T>) -> Result<T, Fault> {
        self.backend.failure.check()?;
        result.map_err(fault)
    }
}

/// Creates a repository of version 2. It exists once its configuration does.
fn create(backend: &Arc<Backend>, password: &str) -> Result<Repository<OpenStatus>, Fault> {
    for kind in [FileType::Snapshot, FileType::Index] {
        if !backend.files.list(kind)?.is_empty() {
            return Err(missing("the repository has backups, but lacks the file `config`"));
        }
    }
    let key = Credentials::Masterkey(key::find_or_add(&backend.files, password)?);
    let closed = closed(backend.clone()).map_err(fault)?;
    let repository = closed.init(&key, &KeyOptions::default(), &ConfigOptions::default());
    let repository = repository.map_err(fault)?;
    backend.publish()?;
    Ok(repository)
}

/// The JSON in the description of a snapshot, which marks it as JACO's own.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Description {
    #[serde(flatten)]
    pub(crate) described: Described,
    pub(crate) paused: Option<Millis>,
    /// The boot of the host during which the snapshot's stamps are trusted.
    pub(crate) boot_id: Option<String>,
    #[serde(default)]
    pub(crate) history: Option<History>,
    /// In the backup of a project, the bytes of each part and dump by its directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) sizes: BTreeMap<String, u64>,
    /// False up to version 0.7, whose relative patterns also omit files that PostgreSQL needs.
    #[serde(default)]
    pub(crate) spares_postgres: bool,
    /// Set if the backup belongs to a history of PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wal: Option<SavedWal>,
    /// As in [`jaco_model::catalog::Notes::clock_offset_ms`].
    #[serde(default)]
    pub(crate) clock_offset_ms: i64,
}

/// The WAL that a backup has since the full backup of its history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedWal {
    /// The sequence number of that full backup.
    pub(crate) history: u64,
    /// The paths in the backup of the data directory, and of the directory with the segments.
    pub(crate) data: String,
    pub(crate) directory: String,
    pub(crate) span: WalSpan,
}

impl SavedWal {
    /// Adds the backup that has this WAL to its history.
    pub(crate) fn note(&self, backup: &Backup, catalog: &mut Catalog) {
        let mut parts = backup.contents.parts.iter();
        if let Some(part) = parts.find(|part| Path::new(&self.data).starts_with(part.directory())) {
            catalog.add_to_history(self.history, part, self.span.timeline(), backup);
        }
    }
}

/// The kind of a backup, which is the key of its contents.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Described {
    /// It was scheduled or requested.
    #[serde(rename = "jaco")]
    Scheduled(Contents),
    /// It was taken for `backup.every`.
    #[serde(rename = "jaco_frequent")]
    Frequent(Contents),
}

impl Description {
    pub(crate) fn is_frequent(&self) -> bool {
        matches!(self.described, Described::Frequent(_))
    }

    fn into_contents(self) -> Contents {
        let (Described::Scheduled(contents) | Described::Frequent(contents)) = self.described;
        contents
    }

    pub(crate) fn of(snapshot: &SnapshotFile) -> Option<Description> {
        serde_json::from_str(snapshot.description.as_ref()?).ok()
    }
}

/// Describes a snapshot of JACO or of another program.
pub(crate) fn describe(snapshot: &SnapshotFile) -> Backup {
    let own = Description::of(snapshot);
    let summary = snapshot.summary.as_ref();
    Backup {
        id: snapshot.id.to_hex().as_str().to_owned(),
        time: WallMs(snapshot.time.timestamp().as_millisecond().try_into().unwrap_or(0)),
        size: summary.map_or(0, |summary| summary.total_bytes_processed),
        added: summary.map_or(0, |summary| summary.data_added_packed),
        paused: own.as_ref().and_then(|own| own.paused),
        is_verified: own.is_some(),
        contents: own.map(Description::into_contents).unwrap_or_default(),
    }
}

/// Converts an error of rustic. A fault of the target stays as it is.
pub(crate) fn fault(error: impl Into<Box<RusticError>>) -> Fault {
    let error = error.into();
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    if let Some(fault) = causes.find_map(|cause| cause.downcast_ref::<Fault>()) {
        return fault.clone();
    }
    if error.is_incorrect_password() {
        return wrong_password();
    }
    damaged(&error)
}

fn wrong_password() -> Fault {
    Fault::new(ErrorCode::WrongPassword, "the password does not open the repository")
        .with("hint", "add the target again with `--password-file` and its first password")
}

fn damaged(error: &RusticError) -> Fault {
    // The rest of rustic's text is advice about its own command line.
    let text = error.display_log();
    let text = text.trim_start_matches("Error: ").split(" (kind: ").next().unwrap_or_default();
    let message = format!("the repository is damaged: {}", text.replace('\n', " "));
    Fault::new(ErrorCode::BackupInvalid, message).with("hint", "`restic check` has the details")
}
