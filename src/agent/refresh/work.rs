//! The directory with the index, the journal and the ledger of a receiver.

use super::{check_room, unwritable};
use jaco_model::Fault;
use jaco_refresh::{Ledger, WorkFile};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// A work directory that no other agent uses.
pub(super) struct WorkDirectory {
    path: PathBuf,
    /// It holds the lock.
    directory: File,
    /// The file that was created last.
    appending: Option<File>,
}

impl WorkDirectory {
    /// Waits until an earlier agent, which may outlive its daemon for a moment, has ended.
    pub(super) fn lock(path: &Path) -> Result<WorkDirectory, Fault> {
        let directory =
            open_locked(path).map_err(|error| unwritable("open", "the work directory", error))?;
        jaco_kit::remove_unfinished_writes(&path_in(path, WorkFile::Ledger))
            .map_err(|error| unwritable("clean up", "the work directory", error))?;
        Ok(WorkDirectory { path: path.to_owned(), directory, appending: None })
    }

    pub(super) fn create(&mut self, file: WorkFile) -> Result<(), Fault> {
        let created = self.unlink(file).and_then(|()| {
            File::options().write(true).create_new(true).mode(0o600).open(self.path_of(file))
        });
        self.appending = Some(created.map_err(failed("create", file))?);
        Ok(())
    }

    pub(super) fn append(&self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault> {
        check_room(&self.directory, shown(file), bytes.len() as u64)?;
        self.appending().write_all(bytes).map_err(failed("write", file))
    }

    pub(super) fn read(
        &self,
        file: WorkFile,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<bool, Fault> {
        match File::open(self.path_of(file)).and_then(|opened| opened.read_exact_at(buffer, offset))
        {
            Ok(()) => Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) =>
            {
                Ok(false)
            }
            Err(error) => Err(failed("read", file)(error)),
        }
    }

    pub(super) fn read_whole(&self, file: WorkFile) -> Result<Option<Vec<u8>>, Fault> {
        read_whole(&self.path, file)
    }

    /// It checks no room, so that a standby on a disk that is nearly full is still confirmed.
    pub(super) fn replace(&self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault> {
        jaco_kit::write_atomic(&self.path_of(file), bytes).map_err(failed("write", file))
    }

    pub(super) fn complete_journal(&mut self) -> Result<(), Fault> {
        let open = self.path_of(WorkFile::OpenJournal);
        self.appending().sync_all().map_err(failed("sync", WorkFile::OpenJournal))?;
        self.appending = None;
        fs::rename(open, self.path_of(WorkFile::CompleteJournal))
            .and_then(|()| self.directory.sync_all())
            .map_err(failed("complete", WorkFile::OpenJournal))
    }

    pub(super) fn remove(&self, file: WorkFile) -> Result<(), Fault> {
        self.unlink(file).and_then(|()| self.directory.sync_all()).map_err(failed("remove", file))
    }

    fn appending(&self) -> &File {
        self.appending.as_ref().expect("a work file is created before it is written")
    }

    fn unlink(&self, file: WorkFile) -> io::Result<()> {
        match fs::remove_file(self.path_of(file)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn path_of(&self, file: WorkFile) -> PathBuf {
        path_in(&self.path, file)
    }
}

/// Returns true while a point arrives or is applied. It needs no lock.
pub(super) fn has_journal(work: &Path) -> Result<bool, Fault> {
    let has = |file| path_in(work, file).try_exists().map_err(failed("examine", file));
    Ok(has(WorkFile::OpenJournal)? || has(WorkFile::CompleteJournal)?)
}

/// It needs no lock, because the file is replaced as a whole.
pub(super) fn read_ledger(work: &Path) -> Result<Ledger, Fault> {
    read_whole(work, WorkFile::Ledger).map(Ledger::decode)
}

fn read_whole(work: &Path, file: WorkFile) -> Result<Option<Vec<u8>>, Fault> {
    match fs::read(path_in(work, file)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(failed("read", file)),
    }
}

fn path_in(work: &Path, file: WorkFile) -> PathBuf {
    work.join(match file {
        WorkFile::Index => "index",
        WorkFile::OpenJournal => "journal.open",
        WorkFile::CompleteJournal => "journal.complete",
        WorkFile::Ledger => "ledger.json",
    })
}

pub(super) fn open_locked(path: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    // A complete journal is durable only if its directory is.
    File::open(path.parent().unwrap_or(path))?.sync_all()?;
    let directory = File::open(path)?;
    directory.lock()?;
    Ok(directory)
}

fn shown(file: WorkFile) -> &'static str {
    match file {
        WorkFile::Index => "the index of the copy",
        WorkFile::OpenJournal | WorkFile::CompleteJournal => "the journal of the copy",
        WorkFile::Ledger => "the time of the standby",
    }
}

fn failed(verb: &'static str, file: WorkFile) -> impl FnOnce(io::Error) -> Fault {
    move |error| unwritable(verb, shown(file), error)
}
