//! Reads new WAL pages from segment files that the server is writing and recycling.
//!
//! A read can race with a write, and a recycled segment is full of old pages. Each page header has
//! the page's LSN (`xlp_pageaddr`), so a page has been written if that LSN matches its place.
//!
//! The server writes pages in order, and only rewrites the last one, the **open** page. So a read
//! first finds the last written page, and then reads the pages up to it. All earlier pages were thus
//! read after the server had moved on, and are **final**. The open page is sent again when it
//! changes.

use crate::files::{below, read};
use crate::geometry::{Geometry, SYSTEM, TIMELINE, written_bytes};
use crate::message::PAGES_BYTES_MAX;
use crate::{Obstacle, Source};
use jaco_refresh::{EntryPath, Stamp};

/// The bytes that are read at once in the search for the last page, and for a hash.
const SEARCH_BYTES: u64 = 128 << 10;

/// The most bytes of final pages that each reading compares again.
const GUARD_BYTES: u64 = 256 << 10;

/// A cursor that follows the end of the WAL.
#[derive(Debug)]
pub(crate) struct Tail {
    geometry: Geometry,
    directory: EntryPath,
    /// The LSN of the first page that was not returned as final.
    next: u64,
    /// That page as it was last returned, or nothing.
    open_page: Vec<u8>,
    /// The final pages of the same segment before `next`. After a crash, a server can resume writing
    /// before pages that already have their LSNs, and then these change.
    guard: Vec<u8>,
    /// The hash of that segment up to `next`, which detects a server that resumes before the guard.
    finals: blake3::Hasher,
    /// The stamp of that segment before the last reading.
    stamp: Option<Stamp>,
}

/// The result of a reading.
#[derive(Debug)]
pub(crate) struct Pages {
    pub(crate) lsn: u64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) has_open_page: bool,
    /// True if the WAL had no more when the reading began.
    pub(crate) is_all: bool,
}

impl Tail {
    /// Begins at the first page of a segment.
    pub(crate) fn at_segment(geometry: Geometry, directory: EntryPath, segment: u64) -> Tail {
        Tail {
            geometry,
            directory,
            next: segment,
            open_page: Vec::new(),
            guard: Vec::new(),
            finals: blake3::Hasher::new(),
            stamp: None,
        }
    }

    /// Begins at the last page that the server has written.
    pub(crate) fn find(
        source: &dyn Source,
        geometry: Geometry,
        directory: EntryPath,
    ) -> Result<Tail, Obstacle> {
        let mut tail = Tail::at_segment(geometry, directory, 0);
        let segment = tail.newest_segment(source)?;
        let end = tail.written_end(source, segment, segment + geometry.segment_bytes)?;
        if end == segment {
            return Err(Obstacle::Gap);
        }
        tail.next = end - geometry.page_bytes;
        let guarded = geometry.offset(tail.next).min(GUARD_BYTES);
        tail.guard = tail.read_exactly(source, tail.next - guarded, tail.next)?;
        tail.finals = tail.hash_finals(source)?;
        Ok(tail)
    }

    /// Returns the LSN up to which the pages were returned as final.
    pub(crate) fn lsn(&self) -> u64 {
        self.next
    }

    /// Returns the LSN after the last byte that the WAL has had at an instant during this call.
    pub(crate) fn present_end(&self, source: &dyn Source) -> Result<u64, Obstacle> {
        let segment = self.newest_segment(source)?;
        let start = self.next.max(segment);
        let end = self.written_end(source, start, segment + self.geometry.segment_bytes)?;
        if end <= start {
            return Err(Obstacle::Gap);
        }
        let last_page = end - self.geometry.page_bytes;
        Ok(last_page + written_bytes(&self.read_exactly(source, last_page, end)?))
    }

    /// Makes the next reading return the open page, even if it has not changed.
    pub(crate) fn forget_open_page(&mut self) {
        self.open_page.clear();
    }

    /// Returns the pages that are new or have changed. The tail must not be used after an error.
    pub(crate) fn advance(&mut self, source: &dyn Source) -> Result<Pages, Obstacle> {
        let Geometry { page_bytes, segment_bytes, .. } = self.geometry;
        let lsn = self.next;
        let segment = self.geometry.segment(lsn);
        let limit = (segment + segment_bytes).min(lsn + PAGES_BYTES_MAX);
        let stamp = self.present_stamp(source)?;
        // Any later segment counts, because the server does not recycle them in order.
        let is_complete = self.newest_segment(source)? > segment;
        let end = if is_complete { limit } else { self.written_end(source, lsn, limit)? };
        let mut bytes = self.read_exactly(source, lsn, end)?;
        self.check(source, &bytes, is_complete)?;
        let is_all = !is_complete && end < lsn + PAGES_BYTES_MAX;
        let final_bytes = bytes.len() - if is_complete { 0 } else { page_bytes as usize };
        let (final_pages, open_page) = bytes.split_at(final_bytes);
        let is_unchanged = final_pages.is_empty() && open_page == self.open_page;
        let may_be_idle = is_unchanged || self.open_page.is_empty();
        // Only a write that has left no new page is worth reading the whole segment.
        if may_be_idle
            && stamp != self.stamp
            && self.hash_finals(source)?.finalize() != self.finals.finalize()
        {
            return Err(Obstacle::Gap);
        }
        self.stamp = stamp;
        self.open_page = open_page.to_vec();
        self.pass(final_pages);
        if is_unchanged {
            bytes.clear();
        }
        Ok(Pages { lsn, bytes, has_open_page: !is_complete && !is_unchanged, is_all })
    }

    /// Fails unless the pages from `next` on belong there, and continue those before them.
    fn check(&self, source: &dyn Source, bytes: &[u8], is_complete: bool) -> Result<(), Obstacle> {
        // `pg_switch_wal` fills the rest of a segment with zeros, without headers.
        let is_padding = |page: &[u8]| is_complete && page.iter().all(|byte| *byte == 0);
        let mut pages = self.geometry.pages(self.next, bytes);
        let has_lsns =
            pages.all(|(lsn, page)| self.geometry.has_lsn(page, lsn) || is_padding(page));
        let guard_lsn = self.next - self.guard.len() as u64;
        let is_sound = !bytes.is_empty()
            && has_lsns
            && self.read_exactly(source, guard_lsn, self.next)? == self.guard
            && self.has_begun(source, self.geometry.segment(self.next))?;
        if is_sound { Ok(()) } else { Err(Obstacle::Gap) }
    }

    fn pass(&mut self, final_pages: &[u8]) {
        self.next += final_pages.len() as u64;
        self.guard.extend_from_slice(final_pages);
        let guarded = self.geometry.offset(self.next).min(GUARD_BYTES) as usize;
        self.guard = self.guard[self.guard.len().saturating_sub(guarded)..].to_vec();
        if self.geometry.offset(self.next) == 0 {
            self.finals.reset();
        } else {
            self.finals.update(final_pages);
        }
    }

    /// Hashes the bytes that the present segment has before `next` now.
    fn hash_finals(&self, source: &dyn Source) -> Result<blake3::Hasher, Obstacle> {
        let mut hasher = blake3::Hasher::new();
        for first in (self.geometry.segment(self.next)..self.next).step_by(SEARCH_BYTES as usize) {
            let end = self.next.min(first + SEARCH_BYTES);
            hasher.update(&self.read_exactly(source, first, end)?);
        }
        Ok(hasher)
    }

    fn present_stamp(&self, source: &dyn Source) -> Result<Option<Stamp>, Obstacle> {
        let file = source.files().open(&below(&self.directory, &self.geometry.name(self.next)))?;
        Ok(file.map(|file| file.stamp()).transpose()?)
    }

    /// Returns the first LSN of the last segment that the server has begun.
    fn newest_segment(&self, source: &dyn Source) -> Result<u64, Obstacle> {
        let mut segments = Vec::new();
        for name in source.names(&self.directory)? {
            match self.geometry.parse(&name) {
                Some((timeline, _)) if timeline > self.geometry.timeline => {
                    return Err(Obstacle::NewTimeline);
                }
                Some((timeline, segment)) if timeline == self.geometry.timeline => {
                    segments.push(segment);
                }
                _ => {}
            }
        }
        segments.sort_unstable();
        for segment in segments.into_iter().rev() {
            if self.has_begun(source, segment)? {
                return Ok(segment);
            }
        }
        Err(Obstacle::Gap)
    }

    fn has_begun(&self, source: &dyn Source, segment: u64) -> Result<bool, Obstacle> {
        let header = self.read(source, segment, segment + SYSTEM.end as u64)?;
        Ok(self.geometry.has_lsn(&header, segment))
    }

    /// Returns the LSN of the first unwritten page in this range, or else `limit`.
    fn written_end(&self, source: &dyn Source, start: u64, limit: u64) -> Result<u64, Obstacle> {
        for first in (start..limit).step_by(SEARCH_BYTES as usize) {
            let bytes = self.read_exactly(source, first, limit.min(first + SEARCH_BYTES))?;
            for (lsn, page) in self.geometry.pages(first, &bytes) {
                if !self.geometry.has_lsn(page, lsn) {
                    return Ok(lsn);
                }
            }
        }
        Ok(limit)
    }

    fn read_exactly(&self, source: &dyn Source, start: u64, end: u64) -> Result<Vec<u8>, Obstacle> {
        let bytes = self.read(source, start, end)?;
        if bytes.len() as u64 == end - start { Ok(bytes) } else { Err(Obstacle::Gap) }
    }

    /// Opens the segment by its name each time, because an open file follows it when it is recycled.
    fn read(&self, source: &dyn Source, start: u64, end: u64) -> Result<Vec<u8>, Obstacle> {
        let path = below(&self.directory, &self.geometry.name(start));
        let bytes = read(source.files(), &path, self.geometry.offset(start), end - start)?;
        if bytes.len() as u64 == end - start {
            return Ok(bytes);
        }
        self.read_recycled(source, start, end)
    }

    /// Reads a segment to which a checkpoint has given a future name, or returns nothing.
    ///
    /// The server reuses such a file from its first page on. So the bytes are sound if that page still
    /// has its header after they were read.
    fn read_recycled(
        &self,
        source: &dyn Source,
        start: u64,
        end: u64,
    ) -> Result<Vec<u8>, Obstacle> {
        let segment = self.geometry.segment(start);
        for name in source.names(&self.directory)? {
            if self.geometry.parse(&name).is_none_or(|(_, named)| named <= segment) {
                continue;
            }
            let path = below(&self.directory, &name);
            if !self.has_segment(source, &path, segment)? {
                continue;
            }
            let bytes = read(source.files(), &path, self.geometry.offset(start), end - start)?;
            if self.has_segment(source, &path, segment)? {
                return Ok(bytes);
            }
        }
        Ok(Vec::new())
    }

    /// The last segment of an earlier timeline can have the same LSN, and other records.
    fn has_segment(
        &self,
        source: &dyn Source,
        path: &EntryPath,
        segment: u64,
    ) -> Result<bool, Obstacle> {
        let header = read(source.files(), path, 0, SYSTEM.end as u64)?;
        let timeline = self.geometry.timeline.to_ne_bytes();
        Ok(self.geometry.has_lsn(&header, segment) && header.get(TIMELINE) == Some(&timeline[..]))
    }
}
