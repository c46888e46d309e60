//! [`StreamStore`]: takes the frames of streams, and confirms only what is on the disk.

use super::frame::{Header, encode_frame, take_record};
use super::sectors::OpenPiece;
use super::span::Span;
use super::watermark::RunPosition;
use super::{StreamFiles, StreamedPoint, StreamedWal};
use crate::geometry::Geometry;
use crate::message::{pack, unexpected_message};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{ServerRun, WalConfirmation, WalFrame, WalResume};

/// A recovery point that is still on the network may need the span before the present one.
const RECENT_SPANS: usize = 2;

/// A span ends unless the disk has room for this many more of its size.
const ROOM_IN_SPANS: u64 = 2;
/// A span of fewer pieces never ends for its size, because the WAL between two recovery points may
/// need them.
const LONG_SPAN_PIECES: usize = 64;

/// The only writer of a standby's streamed WAL. It must not be used after an error.
///
/// For each stream call [`StreamStore::connect`]. Then repeat [`StreamStore::receive`] for all frames
/// that wait, and [`StreamStore::confirm`] once.
#[derive(Clone, Debug)]
pub struct StreamStore {
    wal: StreamedWal,
    /// The base backup that the copies have.
    pub point: Option<StreamedPoint>,
    piece_bytes: usize,
    next_number: u64,
    /// The last piece, if this store has created it. That of an earlier store may have a torn end.
    appending: Option<OpenPiece>,
    /// The LSN of the stream's next byte, once it has begun.
    position: Option<u64>,
    beat: Option<u64>,
    /// The next confirmation syncs the watermark, as after each beat.
    is_watermark_due: bool,
    /// As in [`WalConfirmation::is_point_overdue`].
    is_point_overdue: bool,
}

/// The effect of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    Taken,
    /// The stream has begun, which may have made earlier WAL useless.
    Begun,
    /// The source has lost WAL that the standby has. Its stream is refused.
    OlderSource,
}

impl StreamStore {
    /// Reads and syncs the pieces of earlier stores. New ones get about `piece_bytes`.
    pub fn open(files: &mut dyn StreamFiles, piece_bytes: usize) -> Result<StreamStore, Fault> {
        let wal = StreamedWal::read(files)?;
        if wal.watermark.confirmed.is_none() {
            // The only sign of damage may be a piece that is removed below.
            wal.watermark.write_durably(files)?;
        }
        let numbers = files.numbers()?;
        for number in &numbers {
            let mut sound = wal.spans.iter().flat_map(|span| &span.pieces);
            if !sound.any(|piece| piece.number == *number) {
                files.remove(*number)?;
            }
        }
        if let Some(last) = wal.spans.last().and_then(|span| span.pieces.last()) {
            files.sync(last.number)?;
        }
        Ok(StreamStore {
            wal,
            point: None,
            piece_bytes,
            next_number: numbers.iter().max().map_or(0, |last| last + 1),
            appending: None,
            position: None,
            beat: None,
            is_watermark_due: false,
            is_point_overdue: false,
        })
    }

    /// Ends the earlier stream, and returns the place from which the next one can continue.
    pub fn connect(&mut self) -> Option<WalResume> {
        self.position = None;
        self.beat = None;
        self.wal.spans.last().map(Span::resume)
    }

    /// Takes a result of [`encode_frame`].
    pub fn receive(
        &mut self,
        encoded: &[u8],
        files: &mut dyn StreamFiles,
    ) -> Result<Received, Fault> {
        let mut rest = encoded;
        let (frame, bytes) = take_record(&mut rest).ok_or_else(unexpected_message)?;
        if !rest.is_empty() {
            return Err(unexpected_message());
        }
        match frame {
            WalFrame::Begin { run, start, written } => {
                return self.begin(run, start, written, files);
            }
            WalFrame::Wal { start } if self.is_contradicted_by(start, &bytes) => {
                self.position = None;
                return Ok(Received::OlderSource);
            }
            WalFrame::Wal { start } => self.take_wal(start, &bytes, encoded, files)?,
            WalFrame::Beat { number, time } => self.take_beat(number, time),
        }
        Ok(Received::Taken)
    }

    /// Makes all frames durable. Returns `None` until the stream has begun.
    pub fn confirm(
        &mut self,
        files: &mut dyn StreamFiles,
    ) -> Result<Option<WalConfirmation>, Fault> {
        let Some(end) = self.end_of_stream() else { return Ok(None) };
        self.sync_piece(files)?;
        self.wal.watermark.confirm(end);
        self.wal.watermark.write(files)?;
        if std::mem::take(&mut self.is_watermark_due) {
            files.sync_watermark()?;
        }
        let point = self.continued_point().map(|point| point.start);
        self.is_point_overdue &= point.is_none();
        Ok(Some(WalConfirmation {
            start: self.wal.last_span().start(),
            end: end.position,
            point,
            is_point_overdue: self.is_point_overdue,
            beat: self.beat,
            time: self.wal.watermark.time(),
        }))
    }

    /// Removes the WAL that no recovery point can use. The copies must have no journal, whose point
    /// may need any span.
    pub fn trim(&mut self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        let own = self.span_of_point();
        let first_recent = self.wal.spans.len().saturating_sub(RECENT_SPANS).max(own.unwrap_or(0));
        for (index, span) in self.wal.spans.iter_mut().enumerate() {
            let n_useless = match &self.point {
                Some(point) if own == Some(index) => span.n_pieces_before(point),
                _ if index < first_recent => span.pieces.len(),
                _ => 0,
            };
            span.pieces.drain(..n_useless).try_for_each(|piece| files.remove(piece.number))?;
        }
        self.wal.spans.retain(|span| !span.pieces.is_empty());
        Ok(())
    }

    fn begin(
        &mut self,
        run: ServerRun,
        start: u64,
        written: u64,
        files: &mut dyn StreamFiles,
    ) -> Result<Received, Fault> {
        if !Geometry::of_run(&run).is_valid() {
            return Err(unexpected_message());
        }
        if self.is_ahead_of(&run, written) {
            self.position = None;
            return Ok(Received::OlderSource);
        }
        let is_end_unknown = self.wal.watermark.confirmed.is_none();
        if is_end_unknown {
            // The standby cannot have confirmed more than the server has written.
            self.wal.watermark.confirm(RunPosition { run: run.id, position: written });
        }
        if self.wal.spans.last().map(Span::resume) != Some(WalResume { run, from: start }) {
            self.create_piece(Header { run, start, continues: false }, files)?;
        } else if is_end_unknown {
            // A damaged piece counts for as long as it is the last one.
            self.create_next_piece(files)?;
        }
        self.position = Some(start);
        self.is_watermark_due = true;
        Ok(Received::Begun)
    }

    /// A server streams only WAL that is on its disk, so each later run has at least as much.
    fn is_ahead_of(&self, run: &ServerRun, written: u64) -> bool {
        self.span_of_point().map(|index| &self.wal.spans[index]).is_some_and(|span| {
            span.run.id != run.id && span.geometry() == Geometry::of_run(run) && span.end > written
        })
    }

    /// A server that has lost the end of its WAL writes other records to the same LSNs, and may
    /// soon have more WAL than the standby. So a new run must also repeat the last page of the old one.
    fn is_contradicted_by(&self, start: u64, bytes: &[u8]) -> bool {
        let (Some(index), Some(new)) = (self.span_of_point(), self.wal.spans.last()) else {
            return false;
        };
        let old = &self.wal.spans[index];
        self.position == Some(start)
            && old.run.id != new.run.id
            && old.geometry() == new.geometry()
            && old.differs_from(start, bytes)
    }

    fn take_wal(
        &mut self,
        start: u64,
        bytes: &[u8],
        encoded: &[u8],
        files: &mut dyn StreamFiles,
    ) -> Result<(), Fault> {
        let end = start.checked_add(bytes.len() as u64);
        if self.position != Some(start) || end.is_none() {
            return Err(unexpected_message());
        }
        self.position = end;
        let span = self.wal.last_span();
        // Only the first frames of a stream that resumes start before the end.
        let stored = &span.last_page[(start - span.resume().from) as usize..];
        let (repeated, new) = bytes.split_at(stored.len().min(bytes.len()));
        if !stored.starts_with(repeated) {
            let header = Header { run: span.run, start, continues: false };
            self.create_piece(header, files)?;
            return self.append(encoded, bytes, files);
        }
        if new.is_empty() {
            return Ok(());
        }
        if repeated.is_empty() {
            return self.append(encoded, bytes, files);
        }
        let shortened = encode_frame(&WalFrame::Wal { start: span.end }, new);
        self.append(&shortened, new, files)
    }

    fn take_beat(&mut self, number: u64, time: Option<WallMs>) {
        self.beat = Some(number);
        self.is_watermark_due = true;
        if let Some(reached) = self.end_of_stream().zip(time)
            && self.continued_point().is_some()
        {
            self.wal.watermark.reached = Some(reached);
        }
    }

    fn append(
        &mut self,
        record: &[u8],
        bytes: &[u8],
        files: &mut dyn StreamFiles,
    ) -> Result<(), Fault> {
        files.check_room(record.len() as u64)?;
        if self.appending.as_ref().is_none_or(|piece| piece.bytes_with(record) > self.piece_bytes) {
            if self.is_span_too_long(files)? {
                self.end_span(files)?;
            } else {
                self.create_next_piece(files)?;
            }
        }
        self.appending.as_mut().expect("a piece was just created").add(record);
        self.wal.last_span().extend(bytes);
        Ok(())
    }

    fn is_span_too_long(&self, files: &mut dyn StreamFiles) -> Result<bool, Fault> {
        let n_pieces = self.wal.spans.last().map_or(0, |span| span.pieces.len());
        if n_pieces < LONG_SPAN_PIECES {
            return Ok(false);
        }
        match files.check_room(ROOM_IN_SPANS * n_pieces as u64 * self.piece_bytes as u64) {
            Ok(()) => Ok(false),
            Err(fault) if fault.code == ErrorCode::NoSpace => Ok(true),
            Err(fault) => Err(fault),
        }
    }

    /// The stream goes on in a span that can be trimmed, because no recovery point succeeds without it.
    fn end_span(&mut self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        self.is_point_overdue = true;
        let Span { run, end, .. } = *self.wal.last_span();
        self.create_piece(Header { run, start: end, continues: false }, files)
    }

    fn create_next_piece(&mut self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        let Span { run, end, .. } = *self.wal.last_span();
        // After a power cut, the watermark may lack the last confirmations.
        self.wal.watermark.confirm(RunPosition { run: run.id, position: end });
        self.create_piece(Header { run, start: end, continues: true }, files)
    }

    fn create_piece(&mut self, header: Header, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        self.sync_piece(files)?;
        self.wal.watermark.write_durably(files)?;
        let number = self.next_number;
        self.next_number += 1;
        files.create(number)?;
        self.appending = Some(OpenPiece::new(number, pack(&header, &[])));
        self.wal.add_piece(number, &header);
        // Only the watermark can show that a whole piece is gone.
        self.is_watermark_due = true;
        Ok(())
    }

    fn sync_piece(&mut self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        let Some(piece) = &mut self.appending else { return Ok(()) };
        let sectors = piece.take_sectors();
        if sectors.is_empty() {
            return Ok(());
        }
        files.append(&sectors)?;
        files.sync(piece.number)
    }

    fn span_of_point(&self) -> Option<usize> {
        self.wal.span_of(self.point.as_ref()?)
    }

    fn end_of_stream(&self) -> Option<RunPosition> {
        Some(RunPosition { run: self.wal.spans.last()?.run.id, position: self.position? })
    }

    fn continued_point(&self) -> Option<&StreamedPoint> {
        let span = self.wal.spans.last()?;
        self.point.as_ref().filter(|point| span.covers(point))
    }
}
