//! [`Span`]: the summary of consecutive pieces whose WAL has no gap.

use super::StreamedPoint;
use super::frame::Header;
use crate::geometry::Geometry;
use jaco_wire::agent::{ServerRun, WalResume};

/// A part of the WAL of one run.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) run: ServerRun,
    /// There is at least one, and the oldest comes first.
    pub(super) pieces: Vec<Piece>,
    pub(super) end: u64,
    /// The bytes before `end` that are in the page of the last one.
    pub(super) last_page: Vec<u8>,
}

/// The place of a piece among the files and in the WAL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) number: u64,
    pub(super) start: u64,
}

impl Span {
    pub(super) fn start(&self) -> u64 {
        self.pieces[0].start
    }

    pub(super) fn geometry(&self) -> Geometry {
        Geometry::of_run(&self.run)
    }

    pub(super) fn resume(&self) -> WalResume {
        WalResume { run: self.run, from: self.end - self.last_page.len() as u64 }
    }

    /// Returns true if some WAL from the LSN `start` on has other bytes in this span's last page.
    pub(super) fn differs_from(&self, start: u64, bytes: &[u8]) -> bool {
        let page_start = self.resume().from;
        let from = start.max(page_start);
        let until = start.saturating_add(bytes.len() as u64).min(self.end);
        if from >= until {
            return false;
        }
        let length = (until - from) as usize;
        bytes[(from - start) as usize..][..length]
            != self.last_page[(from - page_start) as usize..][..length]
    }

    pub(super) fn is_continued_by(&self, header: &Header) -> bool {
        header.continues && header.run == self.run && header.start == self.end
    }

    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.end += bytes.len() as u64;
        let in_page = (self.end.saturating_sub(1) % self.run.page_bytes + 1) as usize;
        self.last_page.extend_from_slice(&bytes[bytes.len().saturating_sub(in_page)..]);
        self.last_page.drain(..self.last_page.len().saturating_sub(in_page));
    }

    /// A recovery also reads the header of the segment in which it starts.
    pub(super) fn first_needed_by(&self, point: &StreamedPoint) -> u64 {
        self.geometry().segment(point.start)
    }

    pub(super) fn covers(&self, point: &StreamedPoint) -> bool {
        self.run.id == point.run
            && self.start() <= self.first_needed_by(point)
            && self.end >= point.end
    }

    /// Returns the number of pieces that end before the WAL of a recovery point which the span covers.
    pub(super) fn n_pieces_before(&self, point: &StreamedPoint) -> usize {
        self.pieces[1..].partition_point(|next| next.start <= self.first_needed_by(point))
    }
}
