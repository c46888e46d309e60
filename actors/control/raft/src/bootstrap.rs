//! Creates a member's files atomically, even across a power failure.
//!
//! The raft files are first written and synced in `raft.new`. Writing the marker is the commit
//! point. The directory is renamed afterwards, or at the next start.

use std::path::{Path, PathBuf};

use jaco_raft_core::eraftpb::HardState;
use jaco_raft_core::{Batch, SnapshotFile, Trim};

use crate::disk::Disk;
use crate::error::Error;
use crate::files::{sync_parent, write_atomic};
use crate::log_database::LogDatabase;
use crate::marker::Marker;
use crate::store::check_snapshot;

/// The raft directory in use.
pub(crate) fn raft_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("raft")
}

/// The staging directory of a bootstrap.
fn staging_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("raft.new")
}

/// Creates the marker and the initial log. The log starts with the snapshot `file`, or is empty for
/// a joining member.
pub(crate) fn create(
    disk: &dyn Disk,
    data_dir: &Path,
    marker: &Marker,
    file: Option<SnapshotFile>,
) -> Result<(), Error> {
    for path in [Marker::path(data_dir), raft_dir(data_dir)] {
        if exists(disk, &path)? {
            return Err(Error::AlreadyInitialized { path });
        }
    }
    prepare(disk, data_dir, marker, file)?;
    marker.store(disk, data_dir)?;
    rename_staging_dir(disk, data_dir)
}

/// Replaces the log by one under a new raft id, and keeps the old directory as a backup.
///
/// The marker is again the commit point. A crash before the renames leaves a marker that does not
/// match the log, until another replacement or [`finish_replace`].
pub(crate) fn replace(
    disk: &dyn Disk,
    data_dir: &Path,
    marker: &Marker,
    file: Option<SnapshotFile>,
) -> Result<(), Error> {
    prepare(disk, data_dir, marker, file)?;
    marker.store(disk, data_dir)?;
    finish_replace(disk, data_dir, marker)
}

/// Does the renames of a [`replace`] whose marker is stored, unless they are done.
pub(crate) fn finish_replace(
    disk: &dyn Disk,
    data_dir: &Path,
    marker: &Marker,
) -> Result<(), Error> {
    if !exists(disk, &staging_dir(data_dir))? {
        return Ok(());
    }
    let raft = raft_dir(data_dir);
    let backup = data_dir.join(format!("raft.before-{}", marker.raft_id));
    if exists(disk, &raft)? {
        disk.rename(&raft, &backup).map_err(Error::io("rename to", &backup))?;
        sync_parent(disk, &backup)?;
    }
    rename_staging_dir(disk, data_dir)
}

/// Replaces an unreadable log by one that starts with the snapshot `file`, and keeps the old
/// directory as a backup. The raft id can stay, because no other member has seen its votes.
///
/// A crash leaves either the old files or the new ones, in `raft.new` or `raft`.
pub(crate) fn recover_from_snapshot(
    disk: &dyn Disk,
    data_dir: &Path,
    marker: &Marker,
    file: SnapshotFile,
) -> Result<(), Error> {
    prepare(disk, data_dir, marker, Some(file))?;
    let mut number = 1;
    let backup = loop {
        let backup = data_dir.join(format!("raft.before-{}-{number}", marker.raft_id));
        if !exists(disk, &backup)? {
            break backup;
        }
        number += 1;
    };
    disk.rename(&raft_dir(data_dir), &backup).map_err(Error::io("rename to", &backup))?;
    sync_parent(disk, &backup)?;
    rename_staging_dir(disk, data_dir)
}

/// Writes and syncs the raft files in the staging directory.
fn prepare(
    disk: &dyn Disk,
    data_dir: &Path,
    marker: &Marker,
    file: Option<SnapshotFile>,
) -> Result<(), Error> {
    if let Some(file) = &file {
        check_snapshot(marker, &file.meta, &file.data)?;
    }
    let dir = staging_dir(data_dir);
    discard(disk, &dir)?;
    let node = data_dir.join("node");
    for path in [&dir, &node] {
        disk.create_dir(path).map_err(Error::io("create", path))?;
    }
    disk.sync_dir(data_dir).map_err(Error::io("sync", data_dir))?;

    let batch = match file {
        None => Batch::default(),
        Some(file) => {
            let at = file.meta.at;
            write_atomic(disk, &crate::files::snapshot_path(&dir, at), &file.data)?;
            Batch {
                hard_state: HardState { term: at.term, vote: 0, commit: at.index },
                trim: Trim::Whole(at),
                members: Some((at.index, file.meta.members.clone())),
                snapshot: Some(file),
                ..Batch::default()
            }
        }
    };
    LogDatabase::open(disk, &dir)?.create(marker, &batch)?;
    sync_parent(disk, &LogDatabase::path(&dir))
}

/// Renames the staging directory of a committed bootstrap, unless that is already done.
pub(crate) fn rename_staging_dir(disk: &dyn Disk, data_dir: &Path) -> Result<(), Error> {
    let from = staging_dir(data_dir);
    let to = raft_dir(data_dir);
    if exists(disk, &to)? || !exists(disk, &from)? {
        return Ok(());
    }
    disk.rename(&from, &to).map_err(Error::io("rename to", &to))?;
    sync_parent(disk, &to)
}

/// Returns true if a file or directory exists at `path`.
pub(crate) fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, Error> {
    let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else { return Ok(false) };
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    Ok(names.iter().any(|found| name == found.as_str()))
}

/// Removes the leftovers of an uncommitted bootstrap.
fn discard(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    for name in disk.list(dir).map_err(Error::io("list", dir))? {
        let path = dir.join(name);
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    Ok(())
}
