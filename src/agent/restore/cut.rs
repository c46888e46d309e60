//! Takes the PostgreSQL in a backup to a given second, by WAL that ends there (ADRs 0108 and 0121).
//!
//! The backup's `pg_wal` gets the segments of a backup of its history, up to the cut, and zeros after it.
//! The server then needs no recovery target: it replays all that it finds.

use super::{Destination, failed, open_directory};
use crate::backend::locked;
use crate::repository::SavedWal;
use crate::snapshot::Snapshot;
use jaco_model::entity::Replay;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_postgres::files::ARCHIVE_STATUS;
use jaco_wal::{CutSearch, Segments, WalSpan, check_cut, find_cut};
use rustic_core::repofile::Node;
use rustix::fs::{Mode, OFlags, openat};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex;

/// The bytes of a stored segment that are fetched at once. Most segments have this size.
const WINDOW_BYTES: u64 = 16 << 20;

/// The WAL that a restore leaves.
pub(super) struct Cut {
    pub(super) wal: SavedWal,
    pub(super) last_timeline: u32,
    until: WallMs,
}

impl Cut {
    /// Finds the cut, and gives the snapshot with the id `backup` the segments up to it.
    ///
    /// `restored` has the paths in the backup that this task fills. It returns `None` if the server is not
    /// among them, because a restore has one task for new copies and another for overwritten ones. It also
    /// does so if the backup's own WAL needs no cut.
    pub(super) fn prepare(
        snapshot: &mut Snapshot,
        backup: &str,
        replay: Option<&Replay>,
        restored: &[String],
    ) -> Result<Option<Cut>, Fault> {
        let Some(replay) = replay else { return Ok(None) };
        let (own_directory, own) = wal_of(snapshot, backup)?;
        let is_restored = |path: &str| restored.iter().any(|own| Path::new(path).starts_with(own));
        let has_data = is_restored(&own.data);
        let has_wal = is_restored(&own.directory);
        if !has_data && !has_wal {
            return Ok(None);
        }
        let (later_directory, later) = wal_of(snapshot, &replay.wal_of)?;
        if own.history != later.history || own.span.bytes() > later.span.bytes() {
            return Err(not_continued(&replay.wal_of));
        }
        let mut segments = StoredSegments::of(snapshot, &later_directory)?;
        let Replay { until, last_timeline, .. } = *replay;
        let span = match find_cut(&mut segments, &own.span, &later.span, until)? {
            CutSearch::Found(_) if replay.wal_of == backup => return Ok(None),
            CutSearch::Found(span) => span,
            CutSearch::Passed(_) => cut_before_backup(&mut segments, &own, until)?,
        };
        if has_data != has_wal {
            return Err(restored_apart());
        }

        let up_to_cut = |directory: &Node| {
            let mut entries = snapshot.entries(directory)?;
            entries.retain(|entry| !span.ends_before(&entry.name().to_string_lossy()));
            Ok::<_, Fault>(entries)
        };
        let marks = snapshot.find_below(&later_directory, Path::new(ARCHIVE_STATUS))?;
        let marks = marks.ok_or_else(|| not_continued(&replay.wal_of))?;
        let kept_segments = up_to_cut(&later_directory)?;
        let kept_marks = up_to_cut(&marks)?;
        snapshot.replace_entries(&own_directory, kept_segments);
        snapshot.replace_entries(&marks, kept_marks);
        Ok(Some(Cut { wal: SavedWal { span, ..later }, last_timeline, until }))
    }

    /// Checks the records in the repository, for a restore that cannot be undone.
    pub(super) fn check_in(&self, snapshot: &Snapshot) -> Result<(), Fault> {
        let directory = snapshot.find(&self.wal.directory)?;
        check_cut(&mut StoredSegments::of(snapshot, &directory)?, &self.wal.span, self.until)
    }

    /// Ends the restored WAL at the cut, and checks the files that the server will read.
    pub(super) fn apply(&self, destinations: &[&Destination]) -> Result<(), Fault> {
        let path = Path::new(&self.wal.directory);
        let holder = destinations.iter().find_map(|destination| {
            Some((&destination.root, path.strip_prefix(&destination.name).ok()?))
        });
        let (root, below) = holder.ok_or_else(restored_apart)?;
        let directory =
            root.try_clone().and_then(|root| below.iter().try_fold(root, open_directory));
        let directory = directory.map_err(failed("open", path))?;
        let (name, n_kept) = self.wal.span.last_file();
        let zeroed = open_in(&directory, &name, OFlags::RDWR).and_then(|last| {
            let size = last.metadata()?.len();
            last.set_len(n_kept)?;
            last.set_len(size)
        });
        zeroed.map_err(failed("write", &path.join(name)))?;
        check_cut(&mut RestoredSegments { directory, path, last: None }, &self.wal.span, self.until)
    }
}

/// Finds a cut within the WAL of a backup that has later commits, because the server's clock was ahead.
/// All backups of a history have the data files of its first one, so only that one's WAL must stay.
fn cut_before_backup(
    segments: &mut StoredSegments<'_>,
    own: &SavedWal,
    until: WallMs,
) -> Result<WalSpan, Fault> {
    let all = segments.snapshot.descriptions()?;
    let of_history = all.iter().filter_map(|description| description.wal.as_ref());
    let of_history = of_history.filter(|other| other.history == own.history);
    let first = of_history.min_by_key(|other| other.span.bytes()).unwrap_or(own);
    match find_cut(segments, &first.span, &own.span, until)? {
        CutSearch::Found(span) => Ok(span),
        CutSearch::Passed(earliest) => Err(has_later_commits(until, earliest)),
    }
}

/// Returns the directory with the segments of a backup, and their description.
fn wal_of(snapshot: &Snapshot, id: &str) -> Result<(Node, SavedWal), Fault> {
    let (root, description) = snapshot.other(id)?;
    let wal = description.and_then(|own| own.wal).ok_or_else(|| not_continued(id))?;
    let directory = snapshot.find_below(&root, Path::new(&wal.directory))?;
    Ok((directory.ok_or_else(|| not_continued(id))?, wal))
}

struct StoredSegments<'a> {
    snapshot: &'a Snapshot,
    files: Vec<Node>,
    /// The name of the file that was read last, and the range of it that `bytes` has.
    window: (String, Range<u64>),
    bytes: Vec<u8>,
}

impl<'a> StoredSegments<'a> {
    fn of(snapshot: &'a Snapshot, directory: &Node) -> Result<StoredSegments<'a>, Fault> {
        let files = snapshot.entries(directory)?;
        Ok(StoredSegments { snapshot, files, window: (String::new(), 0..0), bytes: Vec::new() })
    }

    /// Fetches whole blobs from `offset` on. A file that is absent leaves the window empty.
    fn fetch(&mut self, name: &str, offset: u64) -> Result<(), Fault> {
        let file = self.files.iter().find(|file| *file.name() == *name);
        let mut pieces =
            file.map(|file| self.snapshot.pieces(file)).transpose()?.unwrap_or_default();
        pieces.retain(|piece| {
            piece.offset + piece.length > offset && piece.offset < offset + WINDOW_BYTES
        });
        let start = pieces.first().map_or(0, |first| first.offset);
        let length: u64 = pieces.iter().map(|piece| piece.length).sum();
        let window = Mutex::new(vec![0; length as usize]);
        let wanted = pieces.into_iter().filter(|piece| !piece.is_hole).map(|piece| (piece, ()));
        self.snapshot.read(wanted.collect(), |piece, (), bytes| {
            let at = (piece.offset - start) as usize;
            locked(&window)[at..at + bytes.len()].copy_from_slice(bytes);
            Ok(())
        })?;
        self.bytes = std::mem::take(&mut *locked(&window));
        self.window = (name.to_owned(), start..start + length);
        Ok(())
    }

    fn in_window(&self, name: &str, offset: u64, length: usize) -> Option<&[u8]> {
        let (own_name, range) = &self.window;
        if own_name != name || !range.contains(&offset) {
            return None;
        }
        self.bytes[(offset - range.start) as usize..].get(..length)
    }
}

impl Segments for StoredSegments<'_> {
    fn read(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        if self.in_window(name, offset, buffer.len()).is_none() {
            self.fetch(name, offset)?;
        }
        let Some(bytes) = self.in_window(name, offset, buffer.len()) else { return Ok(false) };
        buffer.copy_from_slice(bytes);
        Ok(true)
    }
}

struct RestoredSegments<'a> {
    directory: File,
    /// Its path in the backup, which errors name.
    path: &'a Path,
    last: Option<(String, File)>,
}

impl RestoredSegments<'_> {
    fn read_exactly(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (_, file) = match self.last.take() {
            Some(last) if last.0 == name => self.last.insert(last),
            _ => {
                self.last.insert((name.to_owned(), open_in(&self.directory, name, OFlags::RDONLY)?))
            }
        };
        file.read_exact_at(buffer, offset)
    }
}

impl Segments for RestoredSegments<'_> {
    fn read(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        match self.read_exactly(name, offset, buffer) {
            Ok(()) => Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) =>
            {
                Ok(false)
            }
            Err(error) => Err(failed("read", &self.path.join(name))(error)),
        }
    }
}

fn open_in(directory: &File, name: &str, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(openat(directory, name, flags, Mode::empty())?.into())
}

fn not_continued(id: &str) -> Fault {
    let message = format!("backup {id:.8} lacks the WAL that this restore needs");
    Fault::new(ErrorCode::BackupInvalid, message).with("hint", "choose another time with `--at`")
}

fn has_later_commits(until: WallMs, earliest: WallMs) -> Fault {
    let message = format!(
        "PostgreSQL's clock was ahead, so its last full backup before {until} has later commits"
    );
    let hint = format!(
        "that backup reaches back to --at {earliest}; for older data, give `--at` the id or time of \
         an earlier one from `jaco volume backups`"
    );
    Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
}

fn restored_apart() -> Fault {
    let message = "a replay must restore PostgreSQL's data directory and its WAL in the same way";
    let hint = "give the service both volumes, and leave out `--overwrite`";
    Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
}
