//! [`StreamedWal`]: reads the pieces of a standby, and gives them to a promotion.

use super::frame::{Header, read_records};
use super::sectors::StoredPiece;
use super::span::{Piece, Span};
use super::{StreamFiles, StreamedPoint, Watermark, write_wal};
use crate::files::read;
use crate::geometry::SYSTEM;
use jaco_model::{Fault, WallMs};
use jaco_refresh::{Destination, Files};

/// The sound WAL in the files of a standby. If a store writes to them meanwhile, it may count as
/// incomplete.
#[derive(Clone, Debug)]
pub struct StreamedWal {
    /// The oldest comes first.
    pub(super) spans: Vec<Span>,
    pub(super) watermark: Watermark,
}

/// The extent of the WAL that was written into a base backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenWal {
    /// The LSN after its last byte.
    pub end: u64,
    /// It has each commit before this time.
    pub time: Option<WallMs>,
    /// True if it has each byte that the standby has confirmed.
    pub is_complete: bool,
}

impl StreamedWal {
    pub fn read(files: &dyn StreamFiles) -> Result<StreamedWal, Fault> {
        // The watermark comes first, because a store writes it last.
        let mut wal = StreamedWal { spans: Vec::new(), watermark: Watermark::read(files)? };
        let mut numbers = files.numbers()?;
        numbers.sort_unstable();
        for &number in &numbers {
            let piece = StoredPiece::decode(number, &files.read(number)?);
            // The watermark was synced after each earlier piece, and shows whether that lacks WAL.
            if piece.is_damaged && numbers.last() == Some(&number) {
                wal.watermark.confirmed = None;
            }
            let Some((header, chunks)) = read_records(&piece.records) else { continue };
            let span = wal.add_piece(number, &header);
            chunks.for_each(|bytes| span.extend(&bytes));
        }
        Ok(wal)
    }

    /// Writes the WAL of a base backup into its copies, and syncs them. Repeating the call is
    /// harmless. Returns `None` if the WAL ends before the recovery point does, so that no server can
    /// start.
    pub fn write_wal(
        &self,
        point: &StreamedPoint,
        files: &dyn StreamFiles,
        copy: &mut dyn Destination,
    ) -> Result<Option<WrittenWal>, Fault> {
        let Some(index) = self.span_of(point) else { return Ok(None) };
        let span = &self.spans[index];
        write_wal::write_segments(span, point, files, copy)?;
        let reached = self.watermark.reached.filter(|(position, _)| position.is_reached_by(span));
        Ok(Some(WrittenWal {
            end: span.end,
            time: reached.map(|(_, time)| time),
            is_complete: self.watermark.confirmed.is_some_and(|end| end.is_reached_by(span)),
        }))
    }

    /// Returns true if copies with a `pg_wal` of their own lack none of this WAL, as the last
    /// recovery point of a stopped server does.
    pub fn is_within(&self, copy: &dyn Files) -> Result<bool, Fault> {
        let Some(span) = self.spans.iter().rfind(|span| !span.last_page.is_empty()) else {
            return Ok(true);
        };
        let geometry = span.geometry();
        let last_page = span.resume().from;
        let mut segments = Vec::new();
        copy.list(&mut |listed| {
            let name = listed.path.name().and_then(|name| str::from_utf8(name).ok());
            if let Some((_, start)) = name.and_then(|name| geometry.parse(name))
                && start >= geometry.segment(last_page)
            {
                segments.push((start, listed.path));
            }
            Ok(())
        })?;
        for (start, path) in segments {
            // A server that has gone on to a later segment may have recycled that of the last page.
            let has_reached = if start > last_page {
                geometry.has_lsn(&read(copy, &path, 0, SYSTEM.end as u64)?, start)
            } else {
                read(copy, &path, last_page - start, span.end - last_page)? == span.last_page
            };
            if has_reached {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the index of the span that takes the recovery point furthest.
    pub(super) fn span_of(&self, point: &StreamedPoint) -> Option<usize> {
        let covering = self.spans.iter().enumerate().filter(|(_, span)| span.covers(point));
        covering.max_by_key(|(_, span)| span.end).map(|(index, _)| index)
    }

    /// Returns the span that the piece continues or begins.
    pub(super) fn add_piece(&mut self, number: u64, header: &Header) -> &mut Span {
        let Header { run, start, .. } = *header;
        if !self.spans.last().is_some_and(|span| span.is_continued_by(header)) {
            self.spans.push(Span { run, pieces: Vec::new(), end: start, last_page: Vec::new() });
        }
        let span = self.last_span();
        span.pieces.push(Piece { number, start });
        span
    }

    pub(super) fn last_span(&mut self) -> &mut Span {
        self.spans.last_mut().expect("a piece has been added")
    }
}
