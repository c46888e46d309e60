//! Atomic file writes, and the names of snapshot files.

use std::path::{Path, PathBuf};

use jaco_raft_core::Position;

use crate::disk::Disk;
use crate::error::Error;

/// Writes a file atomically and durably: write a temporary file, sync, rename, sync the parent.
pub(crate) fn write_atomic(disk: &dyn Disk, path: &Path, data: &[u8]) -> Result<(), Error> {
    let temp = path.with_extension("tmp");
    disk.write(&temp, data).map_err(Error::io("write", &temp))?;
    disk.sync_file(&temp).map_err(Error::io("sync", &temp))?;
    disk.rename(&temp, path).map_err(Error::io("rename to", path))?;
    sync_parent(disk, path)
}

/// Makes the directory entry of `path` durable.
pub(crate) fn sync_parent(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let dir = path.parent().unwrap_or(path);
    disk.sync_dir(dir).map_err(Error::io("sync", dir))
}

/// Returns the path of the snapshot at `at` in the raft directory `dir`.
pub(crate) fn snapshot_path(dir: &Path, at: Position) -> PathBuf {
    dir.join(format!("snap-{}-{}.snap", at.index, at.term))
}

/// Parses a file name produced by [`snapshot_path`].
pub(crate) fn snapshot_position(name: &str) -> Option<Position> {
    let (index, term) = name.strip_prefix("snap-")?.strip_suffix(".snap")?.split_once('-')?;
    Some(Position { index: index.parse().ok()?, term: term.parse().ok()? })
}
