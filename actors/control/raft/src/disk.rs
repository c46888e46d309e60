//! File system abstraction of the raft store. Each operation is a possible crash point.
//!
//! Tests substitute a disk that loses or tears unsynced data. redb uses its own abstraction,
//! [`StorageBackend`].

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use redb::StorageBackend;
use redb::backends::FileBackend;
use rustix::fs::statvfs;

/// Files and directories below `data_dir`. Nothing is durable before the matching sync.
pub trait Disk: fmt::Debug + Send + Sync {
    /// Locks `dir` exclusively until the returned guard is dropped.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds it.
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Lock>>;
    /// Creates a directory and its parents; an existing one is fine.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the sorted names in a directory; empty if it does not exist.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// The content of a file, or `None` if it does not exist.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;
    /// Creates or overwrites a file.
    fn write(&self, path: &Path, data: &[u8]) -> io::Result<()>;
    /// Makes the content of a file durable. After an error the content is unknown.
    fn sync_file(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable. After an error they are unknown.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or directory within its parent, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Opens or creates the file of a database.
    fn database(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>>;
    /// Returns the size and free space of the file system of `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;
}

/// Guard that releases a directory lock when dropped.
pub trait Lock: fmt::Debug + Send + Sync {}

impl Lock for File {}

/// Size and free space of a file system in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Space available to unprivileged processes.
    pub available: u64,
    pub total: u64,
}

impl Space {
    /// Returns true below 16 MiB, where a failed log write would fail again.
    pub fn is_full(self) -> bool {
        self.available < 16 << 20
    }
}

/// The real file system. Files and directories are accessible only to their owner.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostDisk;

impl Disk for HostDisk {
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Lock>> {
        let held = File::open(dir)?;
        held.try_lock()?;
        Ok(Box::new(held))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match fs::read(path) {
            Ok(data) => Ok(Some(data)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write(&self, path: &Path, data: &[u8]) -> io::Result<()> {
        OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path)?
            .write_all(data)
    }

    fn sync_file(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn database(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        Ok(Box::new(FileBackend::new(file)))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let found = statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { available: bytes(found.f_bavail), total: bytes(found.f_blocks) })
    }
}
