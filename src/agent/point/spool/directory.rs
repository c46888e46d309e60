//! The directory of a spool, and the room on its disk.

use crate::point::mebibytes;
use jaco_kit::{Entropy, disk_use};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::LocalLimits;
use rustix::fs::StatVfs;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A spool never fills a disk further, because the service needs room too.
const FULL_PERCENT: u64 = 90;

const HINT: &str = "free some room, or use `backup.dump` with `files: false`, `capture: live`, \
                    or XFS or btrfs for the volumes";

/// A new directory, which is removed when dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    allowance: Option<Arc<Allowance>>,
}

/// The room that the spools of a local backup share.
#[derive(Debug)]
pub(crate) struct Allowance {
    limits: LocalLimits,
    taken: AtomicU64,
}

impl Allowance {
    pub(crate) fn new(limits: LocalLimits) -> Allowance {
        Allowance { limits, taken: AtomicU64::new(0) }
    }

    fn take(&self, bytes: u64) -> Result<(), Fault> {
        let limit = self.limits.spool_bytes;
        if self.taken.fetch_add(bytes, Ordering::Relaxed) + bytes > limit {
            let message = format!("the work files need more than their {}", mebibytes(limit));
            return Err(Fault::new(ErrorCode::NoSpace, message));
        }
        Ok(())
    }
}

impl Directory {
    /// Removes the spools that a killed agent of the group has left.
    pub(crate) fn remove_stale(work: &Path, group: &str) -> Result<(), Fault> {
        match fs::remove_dir_all(of_group(work, group)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unwritable(error)),
            _ => Ok(()),
        }
    }

    pub(crate) fn create(work: &Path, group: &str) -> Result<Directory, Fault> {
        let path = of_group(work, group).join(format!("{:x}", Entropy.id().map_err(unwritable)?));
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(unwritable)?;
        Ok(Directory { path, allowance: None })
    }

    pub(crate) fn within(mut self, allowance: Option<Arc<Allowance>>) -> Directory {
        self.allowance = allowance;
        self
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails with `no_space` if these bytes would fill the disk too far.
    pub(in crate::point) fn check_room(&self, bytes: u64) -> Result<(), Fault> {
        let disk = rustix::fs::statvfs(&self.path).map_err(|error| unwritable(error.into()))?;
        let Some(allowance) = &self.allowance else {
            return check_room(&disk, bytes, FULL_PERCENT);
        };
        check_room(&disk, bytes, allowance.limits.full_percent)?;
        allowance.take(bytes)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // The next backup removes what stays.
        let _ = fs::remove_dir_all(&self.path);
        let _ = self.path.parent().map(fs::remove_dir);
    }
}

/// Several groups can mount one external volume.
fn of_group(work: &Path, group: &str) -> PathBuf {
    work.join(format!("spool-{}", group.replace('/', "%2F")))
}

/// Fails with `no_space` if these bytes would fill a disk past `full_percent`.
pub(crate) fn check_room(disk: &StatVfs, bytes: u64, full_percent: u64) -> Result<(), Fault> {
    let (used, available) = disk_use(disk);
    check_bytes(used, available, bytes, full_percent)
}

fn check_bytes(used: u64, available: u64, bytes: u64, full_percent: u64) -> Result<(), Fault> {
    let room = ((used + available) / 100 * full_percent).saturating_sub(used);
    if bytes > room {
        return Err(no_room(bytes, room, full_percent));
    }
    Ok(())
}

fn no_room(bytes: u64, room: u64, full_percent: u64) -> Fault {
    let message = format!(
        "the work files need {} more on the node's disk, which has {} until it is \
         {full_percent} % full",
        mebibytes(bytes),
        mebibytes(room)
    );
    Fault::new(ErrorCode::NoSpace, message).with("bytes", bytes).with("hint", HINT)
}

/// Opens a file of a spool for writing, and creates it if needed.
pub(super) fn open(path: &Path) -> Result<File, Fault> {
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .map_err(unwritable)
}

pub(in crate::point) fn unwritable(error: io::Error) -> Fault {
    let message = format!("cannot write the work files on the node: {error}");
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            Fault::new(ErrorCode::NoSpace, message).with("hint", HINT)
        }
        _ => Fault::new(ErrorCode::BackupFailed, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spools_of_a_local_backup_share_their_limit() {
        let work = tempfile::tempdir().unwrap();
        let limits = LocalLimits { spool_bytes: 100, wal_bytes: 0, full_percent: 100 };
        let allowance = Some(Arc::new(Allowance::new(limits)));
        let create = || Directory::create(work.path(), "shop").unwrap().within(allowance.clone());
        assert_eq!(create().check_room(60), Ok(()));
        assert_eq!(create().check_room(60).unwrap_err().code, ErrorCode::NoSpace);
    }

    #[test]
    fn only_work_that_passes_nine_tenths_of_the_disk_fails() {
        assert_eq!(check_bytes(800, 200, 100, FULL_PERCENT), Ok(()));
        assert_eq!(check_bytes(800, 200, 101, FULL_PERCENT).unwrap_err().code, ErrorCode::NoSpace);
        assert_eq!(check_bytes(990, 10, 0, FULL_PERCENT), Ok(()));
    }
}
