//! Writes a span into the `pg_wal` of a base backup, which has no segment of its own.

use super::frame::read_records;
use super::sectors::StoredPiece;
use super::span::Span;
use super::{StreamFiles, StreamedPoint};
use crate::archive;
use crate::files::below;
use crate::geometry::written_bytes;
use crate::message::Beginning;
use crate::write_wal::describe_segment;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{Change, Destination, EntryPath, Kind};

/// Most chunks are one commit, so they are gathered into writes of this size.
const WRITE_BYTES: usize = 1 << 20;

/// The span must cover the recovery point.
pub(super) fn write_segments(
    span: &Span,
    point: &StreamedPoint,
    files: &dyn StreamFiles,
    copy: &mut dyn Destination,
) -> Result<(), Fault> {
    let geometry = span.geometry();
    let mut segments = Segments {
        copy,
        beginning: Beginning { geometry, directory: point.wal.clone(), owner: point.owner },
        directory: point.wal_directory().ok_or_else(changed_on_disk)?,
        position: span.first_needed_by(point),
        gathered: Vec::new(),
    };
    for piece in &span.pieces[span.n_pieces_before(point)..] {
        let stored = StoredPiece::decode(piece.number, &files.read(piece.number)?);
        let (_, chunks) = read_records(&stored.records).ok_or_else(changed_on_disk)?;
        let mut start = piece.start;
        for bytes in chunks {
            segments.gather(start, &bytes)?;
            start += bytes.len() as u64;
        }
    }
    segments.write()?;
    let Segments { copy, beginning, directory, position, .. } = segments;
    if position < span.end {
        return Err(changed_on_disk());
    }
    // As with `pg_basebackup`, the full segments were the source's to archive.
    archive::mark(copy, &beginning, &directory, geometry.segment(position))?;
    copy.sync()
}

/// The segments of a copy, which are written from front to back.
struct Segments<'a> {
    copy: &'a mut dyn Destination,
    beginning: Beginning,
    directory: EntryPath,
    /// The LSN of the first gathered byte.
    position: u64,
    gathered: Vec<u8>,
}

impl Segments<'_> {
    /// Skips the bytes before the first segment.
    fn gather(&mut self, start: u64, bytes: &[u8]) -> Result<(), Fault> {
        let next = self.position + self.gathered.len() as u64;
        let skipped = next.checked_sub(start).ok_or_else(changed_on_disk)?;
        self.gathered.extend_from_slice(bytes.get(skipped as usize..).unwrap_or_default());
        if self.gathered.len() >= WRITE_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), Fault> {
        let geometry = self.beginning.geometry;
        let mut rest = self.gathered.as_slice();
        while !rest.is_empty() {
            let path = below(&self.directory, &geometry.name(self.position));
            let offset = geometry.offset(self.position);
            if offset == 0 {
                self.copy.apply(&path, &Change::Create(Kind::File))?;
                describe_segment(self.copy, &path, &self.beginning)?;
            }
            let length = rest.len().min((geometry.segment_bytes - offset) as usize);
            // Each recovery point pads two segments with zeros, which the new file has already.
            let bytes = &rest[..written_bytes(&rest[..length]) as usize];
            self.copy.apply(&path, &Change::Write { offset, bytes })?;
            self.position += length as u64;
            rest = &rest[length..];
        }
        self.gathered.clear();
        Ok(())
    }
}

fn changed_on_disk() -> Fault {
    Fault::new(ErrorCode::StorageFailed, "the WAL of the standby has changed while it was read")
        .with("hint", "check the disk of the standby's node")
}
