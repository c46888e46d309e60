//! rustic's backend over the daemon's store.
//!
//! Each file that is written is read back. An index is written only after the packs that it names,
//! and a snapshot or configuration stays in memory until [`Backend::publish`].

mod cache;
mod files;

use crate::daemon::Daemon;
use bytes::Bytes;
use cache::Cache;
use jaco_kit::{Branch, task};
use jaco_model::{ErrorCode, Fault};
use rustic_core::{
    BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};

pub(crate) use files::{Files, has_hash};

/// The packs that are uploaded at the same time. rustic itself writes one after the other.
const UPLOADS: usize = 4;

/// The files of one repository.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) files: Files,
    /// Nothing is written after a failure.
    pub(crate) failure: Failure,
    uploads: Mutex<VecDeque<mpsc::Receiver<Result<(), Fault>>>>,
    held: Mutex<Vec<(FileType, Id, Bytes)>>,
    cache: Mutex<Cache>,
    damaged: Mutex<BTreeSet<Id>>,
    hidden: Mutex<BTreeSet<Id>>,
}

impl Backend {
    pub(crate) fn new(daemon: &Daemon) -> Arc<Backend> {
        Arc::new(Backend {
            files: Files::new(daemon),
            failure: Failure::default(),
            uploads: Mutex::default(),
            held: Mutex::default(),
            cache: Mutex::default(),
            damaged: Mutex::default(),
            hidden: Mutex::default(),
        })
    }

    /// Returns the id of the last file that is held back.
    pub(crate) fn last_held(&self) -> Id {
        locked(&self.held).last().map(|(_, id, _)| *id).unwrap_or_default()
    }

    /// Writes the last file that is held back, and returns its id.
    pub(crate) fn publish(&self) -> Result<Id, Fault> {
        let (kind, id, bytes) = locked(&self.held).pop().expect("the caller has saved a file");
        self.finish_uploads()?;
        self.files.write(kind, &id, &[bytes]).map(|_| id)
    }

    /// Returns the packs of trees that were read since the last call and lack their hash.
    pub(crate) fn take_damaged(&self) -> BTreeSet<Id> {
        std::mem::take(&mut locked(&self.damaged))
    }

    /// Omits files from all later listings.
    pub(crate) fn hide(&self, ids: impl IntoIterator<Item = Id>) {
        locked(&self.hidden).extend(ids);
    }

    fn read(&self, kind: FileType, id: &Id, range: Option<(u64, u64)>) -> Result<Bytes, Fault> {
        self.failure.note(self.files.read(kind, id, range))?.ok_or_else(|| {
            let message = format!("the repository lacks {}", files::path(kind, id));
            Fault::new(ErrorCode::BackupInvalid, message)
        })
    }

    fn read_cached(&self, kind: FileType, id: &Id) -> Result<Bytes, Fault> {
        if let Some(bytes) = locked(&self.cache).get(id) {
            return Ok(bytes);
        }
        let bytes = self.read(kind, id, None)?;
        if kind == FileType::Pack && !has_hash(&bytes, id) {
            locked(&self.damaged).insert(*id);
        }
        locked(&self.cache).insert(*id, bytes.clone());
        Ok(bytes)
    }

    /// Writes a file that will be read again.
    fn write_cached(&self, kind: FileType, id: &Id, pieces: &[Bytes]) -> Result<(), Fault> {
        self.finish_uploads()?;
        let bytes = self.failure.note(self.files.write(kind, id, pieces))?;
        locked(&self.cache).insert(*id, bytes);
        Ok(())
    }

    fn start_upload(&self, id: Id, pieces: BytesList) -> Result<(), Fault> {
        let mut uploads = locked(&self.uploads);
        self.await_uploads(&mut uploads, UPLOADS - 1)?;
        let (files, (sender, receiver)) = (self.files.clone(), mpsc::channel());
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

    fn await_uploads(
        &self,
        uploads: &mut VecDeque<mpsc::Receiver<Result<(), Fault>>>,
        left: usize,
    ) -> Result<(), Fault> {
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
        Ok(files)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        let held = locked(&self.held).iter().find(|it| it.1 == *id).map(|it| it.2.clone());
        match (held, kind) {
            (Some(bytes), _) => Ok(bytes),
            (None, FileType::Index) => self.read_cached(kind, id).map_err(wrap),
            (None, _) => self.read(kind, id, None).map_err(wrap),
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
        let blob = pack.get(offset as usize..offset as usize + length as usize);
        blob.map(|blob| pack.slice_ref(blob)).ok_or_else(|| {
            let message = format!("{} of the repository is cut", files::path(kind, id));
            wrap(Fault::new(ErrorCode::BackupInvalid, message))
        })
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
                locked(&self.held).push((kind, *id, pieces.slice().concat().into()));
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
        self.0.get().cloned().map_or(Ok(()), Err)
    }
}

/// Returns an error from which [`crate::repository::fault`] recovers the fault.
pub(crate) fn wrap(fault: Fault) -> Box<RusticError> {
    RusticError::from(ErrorKind::Backend, fault)
}

/// Locks a mutex. A panic of its last holder fails the task elsewhere.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
