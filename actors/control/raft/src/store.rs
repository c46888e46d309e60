//! The raft store: opens and validates a data directory, and writes batches until one fails.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jaco_raft_core::{Batch, DurableLog, Members, Position, SnapshotFile, SnapshotMeta};
use jaco_wire::verify_snapshot;

use crate::bootstrap::{self, exists, raft_dir};
use crate::disk::{Disk, Lock, Space};
use crate::error::Error;
use crate::files::{snapshot_path, snapshot_position, write_atomic};
use crate::log_database::LogDatabase;
use crate::marker::Marker;

/// The newest snapshot and the one before it.
const SNAPSHOTS_KEPT: usize = 2;

/// The open store. One per data directory, in one process.
#[derive(Debug)]
pub struct Store {
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    raft_dir: PathBuf,
    marker: Marker,
    database: LogDatabase,
    has_failed: bool,
    _lock: Box<dyn Lock>,
}

/// The state loaded at startup.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub marker: Marker,
    /// Already validated.
    pub durable: DurableLog,
    /// Content of the latest snapshot file; empty if a joining member has not received one yet.
    pub snapshot: Arc<Vec<u8>>,
}

impl Store {
    /// Opens the store, or returns `None` if `data_dir` was never initialised.
    ///
    /// # Errors
    /// [`Error::StorageCorrupt`] or [`Error::StorageIncomplete`] for damaged data,
    /// [`Error::Locked`] if another process uses the directory, or an I/O error.
    pub fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Result<Option<(Store, Loaded)>, Error> {
        let lock = lock_dir(&*disk, data_dir)?;
        Store::open_locked(disk, data_dir, lock)
    }

    /// Initialises the first member of a cluster from the snapshot `file`.
    ///
    /// After a crash the store is either complete or uninitialised.
    ///
    /// # Errors
    /// [`Error::AlreadyInitialized`], or [`Error::SnapshotMismatch`] if `file` belongs to another
    /// cluster; otherwise as [`Store::open`].
    pub fn bootstrap(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        marker: &Marker,
        file: SnapshotFile,
    ) -> Result<(Store, Loaded), Error> {
        disk.create_dir(data_dir).map_err(Error::io("create", data_dir))?;
        let lock = lock_dir(&*disk, data_dir)?;
        bootstrap::create(&*disk, data_dir, marker, Some(file))?;
        Store::reopen(disk, data_dir, lock)
    }

    /// Initialises a joining member with an empty log, which the leader then fills.
    ///
    /// # Errors
    /// As [`Store::bootstrap`].
    pub fn bootstrap_empty(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        marker: &Marker,
    ) -> Result<(Store, Loaded), Error> {
        disk.create_dir(data_dir).map_err(Error::io("create", data_dir))?;
        let lock = lock_dir(&*disk, data_dir)?;
        bootstrap::create(&*disk, data_dir, marker, None)?;
        Store::reopen(disk, data_dir, lock)
    }

    /// Starts over under the raft id of `marker`, with the snapshot `file` or an empty log. The old
    /// files are kept as `raft.before-<new raft id>` and never read again.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn replace(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        marker: &Marker,
        file: Option<SnapshotFile>,
    ) -> Result<(Store, Loaded), Error> {
        let lock = lock_dir(&*disk, data_dir)?;
        bootstrap::replace(&*disk, data_dir, marker, file)?;
        Store::reopen(disk, data_dir, lock)
    }

    /// Completes a [`Store::replace`] with this marker that a crash has interrupted. Returns false
    /// if that had not taken effect.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn finish_replace(
        disk: &dyn Disk,
        data_dir: &Path,
        marker: &Marker,
    ) -> Result<bool, Error> {
        let _lock = lock_dir(disk, data_dir)?;
        if Marker::load(disk, data_dir)?.as_ref() != Some(marker) {
            return Ok(false);
        }
        bootstrap::finish_replace(disk, data_dir, marker).map(|()| true)
    }

    /// Recovers a single-node cluster with an unreadable log from its latest intact snapshot. Later
    /// entries are lost. The old files are kept as `raft.before-<raft id>-<number>`.
    ///
    /// # Errors
    /// [`Error::StorageIncomplete`] if there is no such snapshot; otherwise as [`Store::open`].
    pub fn recover_from_snapshot(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
    ) -> Result<(Store, Loaded), Error> {
        let lock = lock_dir(&*disk, data_dir)?;
        let (marker, file) = last_own_snapshot(&*disk, data_dir)?.ok_or_else(|| {
            let missing = raft_dir(data_dir).join("snap-*.snap");
            Error::StorageIncomplete { missing, present: "the node marker" }
        })?;
        bootstrap::recover_from_snapshot(&*disk, data_dir, &marker, file)?;
        Store::reopen(disk, data_dir, lock)
    }

    fn reopen(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        lock: Box<dyn Lock>,
    ) -> Result<(Store, Loaded), Error> {
        let missing = Marker::path(data_dir);
        Store::open_locked(disk, data_dir, lock)?
            .ok_or(Error::StorageIncomplete { missing, present: "a raft directory" })
    }

    /// Makes `batch` durable. Messages that depend on it may be sent only after `Ok`.
    ///
    /// # Errors
    /// Any error stops the store, because the disk's content is unknown until a restart.
    pub fn persist(&mut self, batch: &Batch) -> Result<(), Error> {
        if self.has_failed {
            return Err(Error::Stopped);
        }
        // Set the flag first, so that a panic also stops the store.
        self.has_failed = true;
        self.write(batch)?;
        self.has_failed = false;
        Ok(())
    }

    /// Reads and verifies the snapshot file at `at`.
    ///
    /// # Errors
    /// [`Error::StorageCorrupt`] or [`Error::StorageIncomplete`] if it is not intact.
    pub fn load_snapshot(&self, at: Position) -> Result<Vec<u8>, Error> {
        let (path, bytes) = self.read_snapshot(at)?;
        let header = verify_snapshot(&bytes);
        match header {
            Ok(header) if (header.index, header.term) == (at.index, at.term) => Ok(bytes),
            Ok(header) => Err(Error::StorageCorrupt {
                path,
                what: format!("snapshot at {} of term {}", header.index, header.term),
                expected: format!("{} of term {}", at.index, at.term),
            }),
            Err(error) => Err(snapshot_error(path, &error)),
        }
    }

    /// Returns the size and free space of the data directory's file system.
    pub fn space(&self) -> Result<Space, Error> {
        self.disk.space(&self.data_dir).map_err(Error::io("measure", &self.data_dir))
    }

    fn open_locked(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        lock: Box<dyn Lock>,
    ) -> Result<Option<(Store, Loaded)>, Error> {
        let raft_dir = raft_dir(data_dir);
        let Some(marker) = Marker::load(&*disk, data_dir)? else {
            if exists(&*disk, &raft_dir)? {
                let missing = Marker::path(data_dir);
                return Err(Error::StorageIncomplete { missing, present: "a raft directory" });
            }
            return Ok(None);
        };
        bootstrap::rename_staging_dir(&*disk, data_dir)?;
        if !exists(&*disk, &LogDatabase::path(&raft_dir))? {
            // Opening would create an empty database, and the member could vote twice in a term.
            let missing = LogDatabase::path(&raft_dir);
            return Err(Error::StorageIncomplete { missing, present: "the node marker" });
        }
        let database = LogDatabase::open(&*disk, &raft_dir)?;
        let data_dir = data_dir.to_owned();
        let store =
            Store { disk, data_dir, raft_dir, marker, database, has_failed: false, _lock: lock };
        let loaded = store.load()?;
        store.remove_stale_files(loaded.durable.snapshot.at);
        Ok(Some((store, loaded)))
    }

    pub(crate) fn load(&self) -> Result<Loaded, Error> {
        let durable = self.database.load(&self.marker)?;
        durable.validate().map_err(|error| Error::StorageCorrupt {
            path: LogDatabase::path(&self.raft_dir),
            what: error.to_string(),
            expected: "a consistent log".into(),
        })?;
        if durable.snapshot.at.index == 0 {
            return Ok(Loaded { marker: self.marker.clone(), durable, snapshot: Arc::default() });
        }
        let snapshot = self.load_snapshot(durable.snapshot.at)?;
        check_snapshot(&self.marker, &durable.snapshot, &snapshot).map_err(|error| {
            Error::StorageCorrupt {
                path: snapshot_path(&self.raft_dir, durable.snapshot.at),
                what: error.to_string(),
                expected: "the snapshot that the log and the marker name".into(),
            }
        })?;
        Ok(Loaded { marker: self.marker.clone(), durable, snapshot: Arc::new(snapshot) })
    }

    fn write(&self, batch: &Batch) -> Result<(), Error> {
        if let Some(file) = &batch.snapshot {
            check_snapshot(&self.marker, &file.meta, &file.data)?;
            // Write the file first, so that the database never points to a missing snapshot.
            write_atomic(&*self.disk, &snapshot_path(&self.raft_dir, file.meta.at), &file.data)?;
        }
        self.database.persist(batch)?;
        if let Some(file) = &batch.snapshot {
            self.remove_stale_files(file.meta.at);
        }
        Ok(())
    }

    fn read_snapshot(&self, at: Position) -> Result<(PathBuf, Vec<u8>), Error> {
        let path = snapshot_path(&self.raft_dir, at);
        match self.disk.read(&path).map_err(Error::io("read", &path))? {
            Some(bytes) => Ok((path, bytes)),
            None => {
                Err(Error::StorageIncomplete { missing: path, present: "its entry in the log" })
            }
        }
    }

    /// Removes obsolete snapshots and temporary files. Failures are retried on the next call.
    fn remove_stale_files(&self, newest: Position) {
        let names = self.disk.list(&self.raft_dir).unwrap_or_default();
        let mut snapshots: Vec<Position> =
            names.iter().filter_map(|name| snapshot_position(name)).collect();
        snapshots.sort_unstable();
        // A file newer than the database's pointer belongs to a batch that was never committed.
        let is_future = |at: &Position| *at > newest;
        let known: Vec<Position> = snapshots.iter().copied().filter(|at| !is_future(at)).collect();
        let n_old = known.len().saturating_sub(SNAPSHOTS_KEPT);
        let stale = known.iter().take(n_old).chain(snapshots.iter().filter(|at| is_future(at)));
        let mut paths: Vec<PathBuf> = stale.map(|at| snapshot_path(&self.raft_dir, *at)).collect();
        let unnamed = names.iter().filter(|name| name.ends_with(".tmp"));
        paths.extend(unnamed.map(|name| self.raft_dir.join(name)));
        for path in paths {
            if let Err(error) = self.disk.remove(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove an old file");
            }
        }
    }
}

/// Checks, read-only, that this binary supports the stored formats, before it replaces a running
/// daemon. That daemon has the log locked, so only the marker and snapshots are checked.
///
/// # Errors
/// [`Error::NeedsNewer`] or an I/O error. Corruption is left for the daemon to report.
pub fn check_formats(disk: &dyn Disk, data_dir: &Path) -> Result<(), Error> {
    match Marker::load(disk, data_dir) {
        Ok(Some(_)) | Err(Error::StorageCorrupt { .. }) => {}
        Ok(None) => return Ok(()),
        Err(error) => return Err(error),
    }
    let dir = raft_dir(data_dir);
    let names = disk.list(&dir).map_err(Error::io("list", &dir))?;
    for at in names.iter().filter_map(|name| snapshot_position(name)) {
        let path = snapshot_path(&dir, at);
        // The daemon may have removed it since.
        let Some(bytes) = disk.read(&path).map_err(Error::io("read", &path))? else { continue };
        if let Err(error @ jaco_wire::Error::UnknownFormat { .. }) = verify_snapshot(&bytes) {
            return Err(snapshot_error(path, &error));
        }
    }
    Ok(())
}

fn snapshot_error(path: PathBuf, error: &jaco_wire::Error) -> Error {
    if let jaco_wire::Error::UnknownFormat { found, supported, .. } = *error {
        return Error::NeedsNewer { path, found: found.into(), supported: supported.into() };
    }
    Error::StorageCorrupt { path, what: error.to_string(), expected: "an intact snapshot".into() }
}

/// Returns the latest intact snapshot, if this node was the only member in it. Otherwise peers may
/// have newer state.
///
/// # Errors
/// On an I/O error or a corrupt marker.
pub fn last_own_snapshot(
    disk: &dyn Disk,
    data_dir: &Path,
) -> Result<Option<(Marker, SnapshotFile)>, Error> {
    let Some(marker) = Marker::load(disk, data_dir)? else { return Ok(None) };
    let dir = raft_dir(data_dir);
    let names = disk.list(&dir).map_err(Error::io("list", &dir))?;
    let mut positions: Vec<Position> =
        names.iter().filter_map(|name| snapshot_position(name)).collect();
    positions.sort_unstable();
    for at in positions.into_iter().rev() {
        let path = snapshot_path(&dir, at);
        let Some(bytes) = disk.read(&path).map_err(Error::io("read", &path))? else { continue };
        let Ok(header) = verify_snapshot(&bytes) else { continue };
        let members = Members { voters: header.voters, learners: header.learners };
        let is_alone = members.voters == [marker.raft_id] && members.learners.is_empty();
        let meta = SnapshotMeta { at, members };
        if check_snapshot(&marker, &meta, &bytes).is_ok() {
            let file = SnapshotFile { meta, data: Arc::new(bytes) };
            return Ok(is_alone.then_some((marker, file)));
        }
    }
    Ok(None)
}

fn lock_dir(disk: &dyn Disk, data_dir: &Path) -> Result<Box<dyn Lock>, Error> {
    disk.lock(data_dir).map_err(|source| match source.kind() {
        std::io::ErrorKind::WouldBlock => Error::Locked { path: data_dir.to_owned() },
        _ => Error::Io { action: "lock", path: data_dir.to_owned(), source },
    })
}

/// Checks that `bytes` is an intact snapshot that matches `meta` and `marker`.
pub(crate) fn check_snapshot(
    marker: &Marker,
    meta: &SnapshotMeta,
    bytes: &[u8],
) -> Result<(), Error> {
    let mismatch = |reason: String| Err(Error::SnapshotMismatch { reason });
    let header = match verify_snapshot(bytes) {
        Ok(header) => header,
        Err(error) => return mismatch(error.to_string()),
    };
    if (header.index, header.term) != (meta.at.index, meta.at.term) {
        return mismatch(format!("its header has index {} of term {}", header.index, header.term));
    }
    if (&header.voters, &header.learners) != (&meta.members.voters, &meta.members.learners) {
        return mismatch("its header has a different member list".into());
    }
    if (header.cluster_id, header.epoch) != (marker.cluster_id, marker.epoch) {
        return mismatch("it belongs to another cluster or epoch".into());
    }
    Ok(())
}
