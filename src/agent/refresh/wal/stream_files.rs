//! The files in which a standby keeps streamed WAL, below its work directory.
//!
//! A thread fills the next piece with zeros. The sync of a commit then changes no size and no extent,
//! so it does not wait for the journal of the file system.

use super::pieces::{SHOWN, failed};
use crate::refresh::work::open_locked;
use crate::refresh::{check_room, start_thread};
use jaco_model::Fault;
use jaco_wal::StreamFiles;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

pub(in crate::refresh) const PIECE_BYTES: usize = 4 << 20;

/// A larger write could get one large page in the cache, which each commit would then write whole.
const ZEROS: [u8; 4096] = [0; 4096];

const DIRECTORY: &str = "stream";
const WATERMARK: &str = "watermark";
const SPARE: &str = "spare";

/// The directory of the pieces. Only the WAL store writes to it.
pub(in crate::refresh) struct StreamDirectory {
    path: PathBuf,
    writer: Option<Writer>,
}

/// The open files of the WAL store.
struct Writer {
    /// It holds the lock.
    directory: File,
    watermark: File,
    /// The piece that was created last, with its number.
    appending: Option<(u64, File)>,
    /// Asks the thread for a further spare piece.
    orders: mpsc::Sender<()>,
    spares: mpsc::Receiver<Result<File, Fault>>,
}

impl StreamDirectory {
    pub(in crate::refresh) fn for_reading(work: &Path) -> StreamDirectory {
        StreamDirectory { path: work.join(DIRECTORY), writer: None }
    }

    /// Waits until an earlier agent has ended.
    pub(in crate::refresh) fn lock(work: &Path) -> Result<StreamDirectory, Fault> {
        let path = work.join(DIRECTORY);
        let directory = open_locked(&path).map_err(failed("open"))?;
        let watermark = open_for_writing(&path.join(WATERMARK))?;
        directory.sync_all().map_err(failed("sync"))?;
        let (orders, ordered) = mpsc::channel();
        let (filled, spares) = mpsc::channel();
        let spare = path.join(SPARE);
        start_thread("spare", move || {
            while filled.send(fill(&spare)).is_ok() && ordered.recv().is_ok() {}
        })?;
        let writer = Writer { directory, watermark, appending: None, orders, spares };
        Ok(StreamDirectory { path, writer: Some(writer) })
    }

    /// Returns true if the standby has ever had `sync`.
    pub(super) fn exists(&self) -> Result<bool, Fault> {
        self.path.try_exists().map_err(failed("open"))
    }

    /// Removes all files, unless the WAL store runs.
    pub(super) fn clear_if_unused(&self) -> Result<(), Fault> {
        if !self.exists()? {
            return Ok(());
        }
        let directory = File::open(&self.path).map_err(failed("open"))?;
        if directory.try_lock().is_err() {
            return Ok(());
        }
        self.files()?.iter().try_for_each(fs::remove_file).map_err(failed("remove"))
    }

    fn files(&self) -> Result<Vec<PathBuf>, Fault> {
        let entries = fs::read_dir(&self.path);
        or_empty(entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()))
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    fn writer(&mut self) -> &mut Writer {
        self.writer.as_mut().expect("a store has the lock")
    }

    /// Returns `None` if the WAL has outrun the thread, or if that has failed.
    fn rename_spare(&mut self, piece: &Path) -> Result<Option<File>, Fault> {
        let Ok(spare) = self.writer().spares.try_recv() else { return Ok(None) };
        if spare.is_ok() {
            fs::rename(self.path.join(SPARE), piece).map_err(failed("create"))?;
        }
        // Without the thread, the pieces only take longer to sync.
        let _ = self.writer().orders.send(());
        Ok(spare.ok())
    }
}

impl StreamFiles for StreamDirectory {
    fn numbers(&self) -> Result<Vec<u64>, Fault> {
        let number = |path: &PathBuf| path.file_name()?.to_str()?.parse::<u64>().ok();
        Ok(self.files()?.iter().filter_map(number).collect())
    }

    fn read(&self, number: u64) -> Result<Vec<u8>, Fault> {
        or_empty(fs::read(self.path_of(number)))
    }

    fn create(&mut self, number: u64) -> Result<(), Fault> {
        let path = self.path_of(number);
        let file = match self.rename_spare(&path)? {
            Some(spare) => spare,
            None => open_for_writing(&path)?,
        };
        self.writer().appending = Some((number, file));
        self.writer().directory.sync_all().map_err(failed("sync"))
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let appending = self.writer().appending.as_mut();
        let (_, file) = appending.expect("a piece is created before it is written");
        file.write_all(bytes).map_err(failed("write"))
    }

    fn sync(&mut self, number: u64) -> Result<(), Fault> {
        if let Some((last, file)) = &self.writer().appending
            && *last == number
        {
            return file.sync_data().map_err(failed("sync"));
        }
        File::open(self.path_of(number)).and_then(|file| file.sync_data()).map_err(failed("sync"))
    }

    fn remove(&mut self, number: u64) -> Result<(), Fault> {
        fs::remove_file(self.path_of(number)).map_err(failed("remove"))
    }

    fn check_room(&mut self, bytes: u64) -> Result<(), Fault> {
        check_room(&self.writer().directory, SHOWN, bytes)
    }

    fn read_watermark(&self) -> Result<Vec<u8>, Fault> {
        or_empty(fs::read(self.path.join(WATERMARK)))
    }

    fn write_watermark(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.writer().watermark.write_all_at(bytes, 0).map_err(failed("write"))
    }

    fn sync_watermark(&mut self) -> Result<(), Fault> {
        self.writer().watermark.sync_data().map_err(failed("sync"))
    }
}

/// Returns a synced file of zeros, whose next write is at its start.
fn fill(path: &Path) -> Result<File, Fault> {
    let file = open_for_writing(path)?;
    check_room(&file, SHOWN, PIECE_BYTES as u64)?;
    for offset in (0..PIECE_BYTES as u64).step_by(ZEROS.len()) {
        file.write_all_at(&ZEROS, offset).map_err(failed("write"))?;
    }
    file.sync_all().map_err(failed("sync"))?;
    Ok(file)
}

fn open_for_writing(path: &Path) -> Result<File, Fault> {
    let opened = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
    opened.map_err(failed("create"))
}

fn or_empty<T>(read: io::Result<Vec<T>>) -> Result<Vec<T>, Fault> {
    match read {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(failed("read")),
    }
}
