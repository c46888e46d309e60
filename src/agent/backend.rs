//! rustic's backend over the daemon's store.
//!
//! Each file that is written is read back. An index is written only after the packs that it names,
//! and a snapshot or configuration stays in memory until [`Backend::publish`].

mod cache;
mod disk_cache;
mod files;

use crate::daemon::Daemon;
use crate::parallel::in_parallel;
use bytes::Bytes;
use cache::Cache;
use jaco_kit::{Branch, task};
use jaco_model::{ErrorCode, Fault};
use rustic_core::{
    BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};

pub(crate) use disk_cache::DiskCache;
pub(crate) use files::{Files, has_hash};

/// The packs that are uploaded at the same time. rustic itself writes one after the other.
const UPLOADS: usize = 4;

/// The files that [`Backend::read_ahead`] requests at the same time, which is all that a daemon takes.
const READS_AHEAD: usize = 16;

/// The largest file that is read ahead. Frequent backups write thousands of smaller ones.
const SMALL_FILE_BYTES: u32 = 8 << 10;

/// The files of one repository.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) files: Files,
    /// Nothing is written after a failure.
    pub(crate) failure: Failure,
    uploads: Mutex<VecDeque<Upload>>,
    unpublished: Mutex<Vec<Unpublished>>,
    cache: Mutex<Cache>,
    disk_cache: Option<DiskCache>,
    damaged: Mutex<BTreeSet<Id>>,
    hidden: Mutex<BTreeSet<Id>>,
    /// The only files to list, during [`Backend::listing_only`].
    shown: Mutex<Option<BTreeSet<Id>>>,
}

/// The result of a pack that another thread writes.
type Upload = mpsc::Receiver<Result<(), Fault>>;

/// A snapshot or configuration that is only in memory.
#[derive(Debug)]
struct Unpublished {
    kind: FileType,
    id: Id,
    bytes: Bytes,
}

impl Backend {
    pub(crate) fn new(daemon: &Daemon) -> Arc<Backend> {
        Backend::with(daemon, None)
    }

    pub(crate) fn with_disk_cache(daemon: &Daemon, disk_cache: DiskCache) -> Arc<Backend> {
        Backend::with(daemon, Some(disk_cache))
    }

    fn with(daemon: &Daemon, disk_cache: Option<DiskCache>) -> Arc<Backend> {
        Arc::new(Backend {
            files: Files::new(daemon),
            failure: Failure::default(),
            uploads: Mutex::default(),
            unpublished: Mutex::default(),
            cache: Mutex::default(),
            disk_cache,
            damaged: Mutex::default(),
            hidden: Mutex::default(),
            shown: Mutex::default(),
        })
    }

    /// Returns the id of the last file that is only in memory.
    pub(crate) fn last_unpublished(&self) -> Id {
        locked(&self.unpublished).last().map(|file| file.id).unwrap_or_default()
    }

    /// Writes the last file that is only in memory, and returns its id.
    pub(crate) fn publish(&self) -> Result<Id, Fault> {
        let file = locked(&self.unpublished).pop().expect("the caller has saved a file");
        self.finish_uploads()?;
        let stored = self.files.write(file.kind, &file.id, &[file.bytes])?;
        if file.kind == FileType::Snapshot {
            self.remember(&file.id, stored);
        }
        Ok(file.id)
    }

    /// Lists the snapshots or the index files, and fetches the small ones. rustic would read only as
    /// many at a time as the host has processors, and each read may cross the internet.
    pub(crate) fn read_ahead(&self, kind: FileType) -> RusticResult<Vec<Id>> {
        let files = self.list_with_size(kind)?;
        let small = files.iter().filter(|(_, size)| *size <= SMALL_FILE_BYTES);
        let n_fitting = cache::BYTES_MAX / SMALL_FILE_BYTES as usize;
        // The later read of a file meets its error again.
        let _ = in_parallel(READS_AHEAD, Vec::from_iter(small.take(n_fitting)), |(id, _)| {
            self.read_cached(kind, id).map(drop)
        });
        Ok(files.into_iter().map(|(id, _)| id).collect())
    }

    /// As in [`DiskCache::remove_unused`].
    pub(crate) fn trim_disk_cache(&self) {
        if let Some(disk_cache) = &self.disk_cache {
            disk_cache.remove_unused();
        }
    }

    /// Returns the packs of trees that were read since the last call and lack their hash.
    pub(crate) fn take_damaged(&self) -> BTreeSet<Id> {
        std::mem::take(&mut locked(&self.damaged))
    }

    /// Omits files from all later listings.
    pub(crate) fn hide(&self, ids: impl IntoIterator<Item = Id>) {
        locked(&self.hidden).extend(ids);
    }

    /// Runs `work` while all listings have only `ids`.
    pub(crate) fn listing_only<T>(&self, ids: BTreeSet<Id>, work: impl FnOnce() -> T) -> T {
        *locked(&self.shown) = Some(ids);
        let result = work();
        *locked(&self.shown) = None;
        result
    }

    fn read(&self, kind: FileType, id: &Id, range: Option<(u64, u64)>) -> Result<Bytes, Fault> {
        let bytes = self.failure.note(self.files.read(kind, id, range))?;
        bytes.ok_or_else(|| lacking(kind, id))
    }

    fn read_unpublished(&self, id: &Id) -> Option<Bytes> {
        locked(&self.unpublished).iter().find(|file| file.id == *id).map(|file| file.bytes.clone())
    }

    fn read_cached(&self, kind: FileType, id: &Id) -> Result<Bytes, Fault> {
        if let Some(bytes) = locked(&self.cache).get(id) {
            return Ok(bytes);
        }
        if let Some(bytes) = self.disk_cache.as_ref().and_then(|disk_cache| disk_cache.get(id)) {
            locked(&self.cache).insert(*id, bytes.clone());
            return Ok(bytes);
        }
        let bytes = self.read(kind, id, None)?;
        if kind == FileType::Pack && !has_hash(&bytes, id) {
            locked(&self.damaged).insert(*id);
        }
        self.remember(id, bytes.clone());
        Ok(bytes)
    }

    fn remember(&self, id: &Id, bytes: Bytes) {
        if let Some(disk_cache) = &self.disk_cache {
            disk_cache.insert(id, &bytes);
        }
        locked(&self.cache).insert(*id, bytes);
    }

    /// Writes a file that will be read again.
    fn write_cached(&self, kind: FileType, id: &Id, pieces: &[Bytes]) -> Result<(), Fault> {
        self.finish_uploads()?;
        let bytes = self.failure.note(self.files.write(kind, id, pieces))?;
        self.remember(id, bytes);
        Ok(())
    }

    fn start_upload(&self, id: Id, pieces: BytesList) -> Result<(), Fault> {
        let mut uploads = locked(&self.uploads);
        self.await_uploads(&mut uploads, UPLOADS - 1)?;
        let files = self.files.clone();
        let (sender, receiver) = mpsc::channel();
        let upload = move || {
            let _ = sender.send(files.write(FileType::Pack, &id, pieces.slice()).map(drop));
        };
        // If the thread does not start or panics, the receiver reports it.
        let _ = task::thread(Branch::Node, "upload", upload);
        uploads.push_back(receiver);
        Ok(())
    }

    fn finish_uploads(&self) -> Result<(), Fault> {
        self.await_uploads(&mut locked(&self.uploads), 0)
    }

    /// Waits for the oldest uploads until only `left` of them remain.
    fn await_uploads(&self, uploads: &mut VecDeque<Upload>, left: usize) -> Result<(), Fault> {
        for upload in uploads.drain(..uploads.len().saturating_sub(left)) {
            let ended = |_| Err(Fault::new(ErrorCode::Internal, "an upload has no result"));
            let _ = self.failure.note(upload.recv().unwrap_or_else(ended));
        }
        self.failure.check()
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        "target".to_owned()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let mut files = self.failure.note(self.files.list(kind)).map_err(wrap)?;
        let hidden = locked(&self.hidden);
        files.retain(|(id, _)| !hidden.contains(id));
        if let Some(shown) = &*locked(&self.shown) {
            files.retain(|(id, _)| shown.contains(id));
        }
        Ok(files)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        if let Some(bytes) = self.read_unpublished(id) {
            return Ok(bytes);
        }
        match kind {
            FileType::Index | FileType::Snapshot => self.read_cached(kind, id).map_err(wrap),
            _ => self.read(kind, id, None).map_err(wrap),
        }
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        is_tree: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        if !is_tree {
            return self.read(kind, id, Some((offset.into(), length.into()))).map_err(wrap);
        }
        // Reading whole packs saves a request for each directory.
        let pack = self.read_cached(kind, id).map_err(wrap)?;
        match pack.get(offset as usize..offset as usize + length as usize) {
            Some(blob) => Ok(pack.slice_ref(blob)),
            None => Err(wrap(cut(kind, id))),
        }
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        files::path(kind, id)
    }
}

impl WriteBackend for Backend {
    fn write_bytes(
        &self,
        kind: FileType,
        id: &Id,
        is_tree: bool,
        pieces: BytesList,
    ) -> RusticResult<()> {
        match kind {
            FileType::Snapshot | FileType::Config => {
                let bytes = pieces.slice().concat().into();
                locked(&self.unpublished).push(Unpublished { kind, id: *id, bytes });
                Ok(())
            }
            FileType::Pack if !is_tree => self.start_upload(*id, pieces).map_err(wrap),
            _ => self.write_cached(kind, id, pieces.slice()).map_err(wrap),
        }
    }

    fn remove(&self, kind: FileType, id: &Id, _is_tree: bool) -> RusticResult<()> {
        self.finish_uploads().map_err(wrap)?;
        self.failure.note(self.files.remove(kind, id)).map_err(wrap)
    }
}

fn lacking(kind: FileType, id: &Id) -> Fault {
    Fault::new(ErrorCode::BackupInvalid, format!("the repository lacks {}", files::path(kind, id)))
}

fn cut(kind: FileType, id: &Id) -> Fault {
    let message = format!("{} of the repository is cut", files::path(kind, id));
    Fault::new(ErrorCode::BackupInvalid, message)
}

/// The first fault of a task. rustic replaces some errors and only logs others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failure(Arc<OnceLock<Fault>>);

impl Failure {
    /// Records the fault of a result, if it is the first.
    pub(crate) fn note<T>(&self, result: Result<T, Fault>) -> Result<T, Fault> {
        result.inspect_err(|fault| {
            let _ = self.0.set(fault.clone());
        })
    }

    pub(crate) fn check(&self) -> Result<(), Fault> {
        match self.0.get() {
            Some(fault) => Err(fault.clone()),
            None => Ok(()),
        }
    }
}

/// Returns an error from which [`crate::repository::fault`] recovers the fault.
pub(crate) fn wrap(fault: Fault) -> Box<RusticError> {
    RusticError::from(ErrorKind::Backend, fault)
}

/// Locks a mutex. A panic of its last owner fails the task elsewhere.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
