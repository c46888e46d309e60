//! The PostgreSQL of a frequent backup, and the thread that spools its WAL during the backup.

use crate::backend::locked;
use crate::daemon::Daemon;
use crate::point::{Part, check_room};
use crate::refresh::Replica;
use crate::room;
use jaco_model::{ByteSize, ErrorCode, Fault};
use jaco_refresh::EntryPath;
use jaco_wal::{Layout, Obstacle, Source, Spool, WalCopy, WalSpan};
use jaco_wire::agent::{BackUpTask, LocalLimits};
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The rest of the thread once it has all WAL. A checkpoint would have to recycle a segment, and the
/// server to reuse it, within this time.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The most WAL during one backup. A target that hangs must not fill the disk.
const SPOOL_BYTES_MAX: u64 = 1 << 30;

/// A server that seems to run. Its directories are named as in a backup.
pub(super) struct Server {
    replica: Replica,
    layout: Layout,
    pub(super) data: String,
    pub(super) wal: String,
    /// These two, and the tablespaces.
    pub(super) directories: Vec<PathBuf>,
    limits: Option<LocalLimits>,
}

/// The WAL of a [`Server`] since the start of a backup, or since the backup before.
pub(super) struct ServerWal<'a> {
    pub(super) server: &'a Server,
    /// The first obstacle stays.
    copy: Mutex<Result<WalCopy<SpoolFile>, Obstacle>>,
    pub(super) spool: SpoolFile,
}

/// A file without a name, which therefore ends with the agent.
#[derive(Clone, Debug)]
pub(super) struct SpoolFile {
    file: Arc<File>,
    limits: Option<LocalLimits>,
}

impl Server {
    pub(super) fn find(daemon: &Daemon, task: &BackUpTask) -> Result<Server, Obstacle> {
        let mut places = task.places.clone();
        places.retain(|place| place.directory.is_dir());
        let copied = Part::open_all(task)?.into_iter().map(|part| part.tree).collect();
        let replica = Replica::open(daemon, &places)?.with_excludes_of(copied);
        let layout = replica.layout()?;
        let in_backup = |path: &EntryPath| {
            let part = &replica.files().parts()[path.part()];
            let below = String::from_utf8(path.relative());
            let below =
                below.map_err(|_| Obstacle::Failed(format!("a name in {part} is not UTF-8")))?;
            Ok::<_, Obstacle>(if below.is_empty() {
                part.clone()
            } else {
                format!("{part}/{below}")
            })
        };
        let directories = layout.directories().map(|path| in_backup(path).map(PathBuf::from));
        let directories = directories.collect::<Result<_, _>>()?;
        let database = layout.database();
        let data = in_backup(&database.data)?;
        let wal = in_backup(&database.wal)?;
        Ok(Server { replica, layout, data, wal, directories, limits: task.local_limits })
    }

    /// Begins to read the WAL at the end of `earlier`, or else at the present segment.
    pub(super) fn open_wal(
        &self,
        spool_directory: &Path,
        earlier: Option<&WalSpan>,
    ) -> Result<ServerWal<'_>, Obstacle> {
        let spool = SpoolFile::create(spool_directory, self.limits).map_err(spool_failed)?;
        let layout = self.layout.clone();
        let copy = match earlier {
            Some(earlier) => WalCopy::resume(&self.replica, layout, spool.clone(), earlier)?,
            None => WalCopy::begin(&self.replica, layout, spool.clone())?,
        };
        Ok(ServerWal { server: self, copy: Mutex::new(Ok(copy)), spool })
    }
}

impl ServerWal<'_> {
    /// Keeps reading the WAL during `work`.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while let Ok(has_all) = self.with(WalCopy::advance) {
                    // Even a short rest lets the backup have the lock, for which a pause may wait.
                    let rest = if has_all { READ_INTERVAL } else { Duration::from_millis(1) };
                    if ended.recv_timeout(rest) != Err(RecvTimeoutError::Timeout) {
                        return;
                    }
                }
            });
            work()
        })
    }

    pub(super) fn with<T>(
        &self,
        call: impl FnOnce(&mut WalCopy<SpoolFile>, &dyn Source) -> Result<T, Obstacle>,
    ) -> Result<T, Obstacle> {
        let mut state = locked(&self.copy);
        let copy = state.as_mut().map_err(|obstacle| obstacle.clone())?;
        let result = call(copy, &self.server.replica);
        if let Err(obstacle) = &result {
            *state = Err(obstacle.clone());
        }
        result
    }
}

impl SpoolFile {
    fn create(directory: &Path, limits: Option<LocalLimits>) -> io::Result<SpoolFile> {
        if limits.is_some() {
            fs::create_dir_all(directory)?;
        }
        let path = directory.join("wal-spool");
        let mut options = File::options();
        let file =
            options.read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        fs::remove_file(&path)?;
        Ok(SpoolFile { file: Arc::new(file), limits })
    }

    /// Returns a reader of a range. Several can be used at once.
    pub(super) fn reader(&self, range: Range<u64>) -> impl Read + Send + use<> {
        RangeReader { file: Arc::clone(&self.file), range }
    }
}

impl Spool for SpoolFile {
    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Fault> {
        let length = bytes.len() as u64;
        if offset + length > SPOOL_BYTES_MAX {
            let message = "PostgreSQL has written more than 1 GiB of WAL for one backup";
            return Err(Fault::new(ErrorCode::LimitExceeded, message));
        }
        if let Some(LocalLimits { wal_bytes, full_percent, .. }) = self.limits {
            if offset + length > wal_bytes {
                let message =
                    format!("PostgreSQL has written more than {} of WAL", ByteSize(wal_bytes));
                return Err(Fault::new(ErrorCode::NoSpace, message));
            }
            check_room(
                &rustix::fs::fstatvfs(&*self.file).map_err(spool_failed)?,
                length,
                full_percent,
            )?;
        }
        if length > room::bytes_left(&self.file).map_err(spool_failed)? {
            return Err(Fault::new(
                ErrorCode::NoSpace,
                "the node has no room for a copy of the WAL",
            ));
        }
        self.file.write_all_at(bytes, offset).map_err(spool_failed)
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), Fault> {
        self.file.read_exact_at(buffer, offset).map_err(spool_failed)
    }
}

struct RangeReader {
    file: Arc<File>,
    range: Range<u64>,
}

impl Read for RangeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.range.end - self.range.start).min(buffer.len() as u64);
        // A short spool must not pass for a segment that ends in zeros.
        self.file.read_exact_at(&mut buffer[..length as usize], self.range.start)?;
        self.range.start += length;
        Ok(length as usize)
    }
}

fn spool_failed(error: impl Into<io::Error>) -> Fault {
    let message = format!("the copy of the WAL cannot be kept on the node: {}", error.into());
    Fault::new(ErrorCode::StorageFailed, message)
}
