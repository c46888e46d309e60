//! [`Directory`]: a target in this process's file system.
//!
//! Each part of a path is opened relative to the one before and is never a link, so nothing outside
//! the root is read or changed.

use crate::Store;
use crate::store::{LEFTOVER_AGE_SECONDS, PARTIAL, Sweeps, check, join, random_text, split};
use crate::trouble::{Kind, Trouble, extent};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use jaco_kit::task;
use jaco_model::Fault;
use jaco_wire::agent::{Answer, StoreRequest, TargetFile};
use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const READ: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC);

/// An open directory. Its methods block.
#[derive(Debug)]
pub struct Directory {
    root: File,
    path: PathBuf,
    sweeps: Sweeps,
}

impl Directory {
    /// Opens a directory, which must exist: it may be a share that is not mounted.
    pub fn open(path: &Path) -> Result<Directory, Fault> {
        let root = fs::open(path, READ | OFlags::DIRECTORY, Mode::empty())
            .map_err(|error| Trouble::from(error).fault(&path.display(), None))?;
        Ok(Directory { root: root.into(), path: path.to_owned(), sweeps: Sweeps::default() })
    }

    pub fn call(&self, request: &StoreRequest, payload: &[u8]) -> Result<(Answer, Vec<u8>), Fault> {
        check(request)?;
        let done = |()| (Answer::Done, Vec::new());
        let outcome = match request {
            StoreRequest::Read { path, range } => self.read(path, *range),
            StoreRequest::Write { path } => self.write(path, payload).map(done),
            StoreRequest::List { directory } => {
                self.list(directory).map(|entries| (Answer::Entries(entries), Vec::new()))
            }
            StoreRequest::Remove { path } => self.remove(path).map(done),
        };
        outcome.map_err(|trouble| trouble.fault(&self.path.display(), Some(request)))
    }

    /// Returns a store that calls this directory on other threads.
    pub fn into_store(self) -> Arc<dyn Store> {
        Arc::new(Threaded(Arc::new(self)))
    }

    fn read(&self, path: &str, range: Option<(u64, u64)>) -> Result<(Answer, Vec<u8>), Trouble> {
        let (directory, name) = split(path);
        // Without NONBLOCK, opening a FIFO would wait for a writer.
        let flags = READ | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let opened =
            self.enter(directory).and_then(|parent| fs::openat(parent, name, flags, Mode::empty()));
        let Some(file) = present(opened)?.map(File::from) else {
            return Ok((Answer::Missing, Vec::new()));
        };
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(Kind::Other.because("it is no regular file"));
        }
        let (offset, length) = extent(range, metadata.len())?;
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset)?;
        Ok((Answer::Done, bytes))
    }

    fn write(&self, path: &str, bytes: &[u8]) -> Result<(), Trouble> {
        let (directory, name) = split(path);
        let temporary = random_text();
        let partial = self.create(PARTIAL)?;
        let directory = self.create(directory)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file =
            File::from(fs::openat(&partial, &temporary, flags, Mode::RUSR | Mode::WUSR)?);
        if self.sweeps.is_due() {
            // A later sweep takes what this one leaves.
            let _ = fs::fstat(&file).and_then(|new| remove_leftovers(&partial, &new));
        }
        let written = file.write_all(bytes).and_then(|()| file.sync_all());
        // SMB shares rename only closed files.
        drop(file);
        let renamed =
            written.and_then(|()| Ok(fs::renameat(&partial, &temporary, &directory, name)?));
        if let Err(error) = renamed {
            // A later sweep takes it if this fails.
            let _ = fs::unlinkat(&partial, &temporary, AtFlags::empty());
            return Err(error.into());
        }
        Ok(sync(&directory)?)
    }

    fn list(&self, top: &str) -> Result<Vec<TargetFile>, Trouble> {
        let mut entries = Vec::new();
        let mut pending = vec![String::new()];
        while let Some(below) = pending.pop() {
            let Some(directory) = present(self.enter(&join(top, &below)))? else { continue };
            for (name, stat) in children(&directory)? {
                let path = join(&below, &name);
                match FileType::from_raw_mode(stat.st_mode) {
                    FileType::Directory if name != PARTIAL => pending.push(path),
                    FileType::RegularFile => {
                        entries.push(TargetFile { path, size: stat.st_size.cast_unsigned() });
                    }
                    _ => {}
                }
            }
        }
        Ok(entries)
    }

    fn remove(&self, path: &str) -> Result<(), Trouble> {
        let (directory, name) = split(path);
        let Some(parent) = present(self.enter(directory))? else { return Ok(()) };
        present(fs::unlinkat(&parent, name, AtFlags::empty()))?;
        Ok(sync(&parent)?)
    }

    /// Opens a directory below the root, or the root for an empty path.
    fn enter(&self, path: &str) -> Result<File, Errno> {
        let mut directory = child(&self.root, ".")?;
        for name in path.split_terminator('/') {
            directory = child(&directory, name)?;
        }
        Ok(directory)
    }

    /// Like [`Directory::enter`], and durably creates the parts that are absent.
    fn create(&self, path: &str) -> Result<File, Errno> {
        let mut directory = child(&self.root, ".")?;
        for name in path.split_terminator('/') {
            directory = create_child(&directory, name)?;
        }
        Ok(directory)
    }
}

fn create_child(parent: &File, name: &str) -> Result<File, Errno> {
    if let Some(directory) = present(child(parent, name))? {
        return Ok(directory);
    }
    match fs::mkdirat(parent, name, Mode::RWXU) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error),
    }
    sync(parent)?;
    child(parent, name)
}

fn child(parent: &File, name: &str) -> Result<File, Errno> {
    let flags = READ | OFlags::DIRECTORY | OFlags::NOFOLLOW;
    fs::openat(parent, name, flags, Mode::empty()).map(File::from)
}

/// Returns the entries of a directory. A name that is not UTF-8 is none of JACO's, and is left out.
fn children(directory: &File) -> Result<Vec<(String, Stat)>, Errno> {
    let mut children = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().to_str() else { continue };
        if matches!(name, "." | "..") {
            continue;
        }
        if let Some(stat) = present(fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW))? {
            children.push((name.to_owned(), stat));
        }
    }
    Ok(children)
}

/// Compares with the time of a `new` file, because a share has its own clock.
fn remove_leftovers(partial: &File, new: &Stat) -> Result<(), Errno> {
    for (name, stat) in children(partial)? {
        if new.st_mtime.abs_diff(stat.st_mtime) > LEFTOVER_AGE_SECONDS.into() {
            fs::unlinkat(partial, name, AtFlags::empty())?;
        }
    }
    Ok(())
}

/// Syncs a directory, unless its file system has no such operation.
fn sync(directory: &File) -> Result<(), Errno> {
    match fs::fsync(directory) {
        Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
        outcome => outcome,
    }
}

fn present<T>(outcome: Result<T, Errno>) -> Result<Option<T>, Errno> {
    match outcome {
        Err(Errno::NOENT) => Ok(None),
        outcome => outcome.map(Some),
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Trouble {
        let kind = match error.kind() {
            ErrorKind::NotFound => Kind::Missing,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Kind::Full,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Kind::Denied,
            ErrorKind::StaleNetworkFileHandle | ErrorKind::TimedOut => Kind::Away,
            ErrorKind::UnexpectedEof => return Trouble::too_short(),
            _ => Kind::Other,
        };
        kind.because(error)
    }
}

impl From<Errno> for Trouble {
    fn from(error: Errno) -> Trouble {
        match error {
            Errno::LOOP | Errno::NOTDIR => {
                Kind::Other.because("the path has a link, or a file in the place of a directory")
            }
            _ => io::Error::from(error).into(),
        }
    }
}

struct Threaded(Arc<Directory>);

impl Store for Threaded {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        let directory = self.0.clone();
        Box::pin(task::blocking(move || {
            directory.call(&request, &payload).map(|(answer, bytes)| (answer, bytes.into()))
        }))
    }
}
