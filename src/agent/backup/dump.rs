//! Reads the output of a command in the replica, and stores that of the dump as a file.

use super::archive::Archive;
use super::items;
use super::source::{Content, Item};
use crate::daemon::Daemon;
use crate::point::{CapturedFile, Stat};
use jaco_kit::Clock;
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Answer, Request, Source};
use rustic_core::repofile::SnapshotId;
use rustix::fs::FileType;
use std::io::{self, Cursor, Read};
use std::path::Path;

/// A dump that the repository has.
pub(super) struct StoredDump {
    pub(super) entry: CapturedFile,
    /// A snapshot in memory that has the contents of the entry.
    pub(super) snapshot: SnapshotId,
}

/// Returns `None` for a dump that the daemon has found empty.
pub(super) fn store(
    daemon: &Daemon,
    archive: &mut Archive<'_>,
    position: usize,
    name: &str,
    now: WallMs,
) -> Result<Option<StoredDump>, Fault> {
    let source = Source::Dump(position);
    let (answer, start) = daemon.call(&Request::Read(source), &[])?;
    if let Answer::Missing = answer {
        return Ok(None);
    }
    let path = Path::new("dumps").join(name);
    let stat = Stat {
        mode: FileType::RegularFile.as_raw_mode() | 0o600,
        links: 1,
        mtime: i128::from(now.0) * 1_000_000,
        // No earlier dump may have this stamp.
        ctime: Clock::wall_nanos().into(),
        ..Stat::default()
    };
    let entry = CapturedFile { path, stat, ..CapturedFile::default() };
    let reader = Reader { pieces: output(daemon, source), piece: Cursor::new(start) };
    let mut above = Vec::from_iter(entry.path.ancestors().skip(1).map(Path::to_owned));
    above.retain(|directory| !directory.as_os_str().is_empty());
    let mut items = Vec::from_iter(above.iter().rev().cloned().map(items::directory));
    items.push(Item::new(&entry, true, Content::stream(reader)));
    // The defect that `add_stream` needs: a repeated directory becomes a node without a tree.
    items.extend(above.first().cloned().map(items::directory));
    let (size, snapshot) = archive.add_stream(Box::new(items.into_iter().map(Ok)))?;
    Ok(Some(StoredDump { entry: CapturedFile { stat: Stat { size, ..stat }, ..entry }, snapshot }))
}

/// Returns the pieces of a command's output. They end with a fault unless its exit code is 0.
pub(crate) fn output(
    daemon: &Daemon,
    source: Source,
) -> impl Iterator<Item = Result<Vec<u8>, Fault>> + use<> {
    let daemon = daemon.clone();
    let next = move || daemon.call(&Request::Read(source), &[]).map(|(_, piece)| piece);
    std::iter::repeat_with(next).take_while(|piece| !piece.as_ref().is_ok_and(Vec::is_empty))
}

struct Reader<I> {
    pieces: I,
    piece: Cursor<Vec<u8>>,
}

impl<I: Iterator<Item = Result<Vec<u8>, Fault>>> Read for Reader<I> {
    /// Fills the buffer, because rustic's chunker shrinks its own to the shortest read for good.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut count = self.piece.read(buffer)?;
        while count < buffer.len()
            && let Some(piece) = self.pieces.next()
        {
            self.piece = Cursor::new(piece.map_err(io::Error::other)?);
            count += self.piece.read(&mut buffer[count..])?;
        }
        Ok(count)
    }
}
