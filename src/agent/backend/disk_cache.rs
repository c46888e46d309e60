//! The snapshots, index files and packs of trees that a frequent backup leaves for the next one.
//!
//! Each backup reads all of them, and each adds a few. Without this cache its requests would grow with
//! the number of earlier backups. The files are stored as the target has them, so they are encrypted.
//!
//! The cache cannot be stale or wrong: only the target's listing says which files exist, and a file is
//! used only if it has the hash that is its name. So it needs no sync, and no error here fails a backup.
//! It can hide that the target has damaged a file, which is why scheduled backups do not use it.

use super::{has_hash, locked};
use bytes::Bytes;
use rustic_core::Id;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

#[derive(Debug)]
pub(crate) struct DiskCache {
    directory: PathBuf,
    used: Mutex<BTreeSet<Id>>,
}

impl DiskCache {
    pub(crate) fn new(directory: &Path) -> DiskCache {
        DiskCache { directory: directory.to_owned(), used: Mutex::default() }
    }

    pub(super) fn get(&self, id: &Id) -> Option<Bytes> {
        let bytes = fs::read(self.path(id)).ok().filter(|bytes| has_hash(bytes, id))?;
        locked(&self.used).insert(*id);
        Some(bytes.into())
    }

    pub(super) fn insert(&self, id: &Id, bytes: &[u8]) {
        if fs::write(self.path(id), bytes).is_ok() {
            locked(&self.used).insert(*id);
        }
    }

    /// Removes the files that this agent has not used. The next backup will not need them either.
    pub(crate) fn remove_unused(&self) {
        let used = locked(&self.used);
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let id = entry.file_name().to_str().and_then(|name| name.parse::<Id>().ok());
            if id.is_some_and(|id| !used.contains(&id)) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    fn path(&self, id: &Id) -> PathBuf {
        self.directory.join(id.to_hex().as_str())
    }
}
