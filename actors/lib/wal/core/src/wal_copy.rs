//! [`WalCopy`]: reads the WAL by which one backup continues another (ADR 0108).
//!
//! Nothing holds WAL back in the server. So the pages go to a [`Spool`] as soon as they are written,
//! and the backup takes its segments from there, however long its upload lasts.

use crate::chain::Chain;
use crate::geometry::Geometry;
use crate::{Layout, Obstacle, Source};
use jaco_model::Fault;
use jaco_postgres::files::{REPLICATION_SLOTS, may_be_permanent_slot};
use jaco_refresh::{EntryPath, Kind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// The bytes that are hashed at once.
const HASH_BYTES: u64 = 128 << 10;

/// A scratch file.
pub trait Spool {
    /// Fails if the file would take too much room.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Fault>;

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), Fault>;
}

/// The gapless WAL that a backup has since the full backup of its history. Its snapshot stores this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalSpan {
    pub(crate) geometry: Geometry,
    /// The first LSN of its first segment.
    pub(crate) start: u64,
    /// The LSN from which its last segment has only zeros.
    pub(crate) end: u64,
    /// As in [`Chain::run_digest`].
    run: String,
    /// The digest of the server's files that no WAL covers.
    files: String,
    /// The digest of the last segment, without the page that may still grow. After the crash of one of
    /// its processes, a server goes on in the same run, and may write other records there.
    final_pages: String,
}

/// A segment file of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpooledSegment {
    pub name: String,
    /// Its bytes in the spool. Zeros follow them.
    pub spooled: Range<u64>,
    pub size: u64,
}

/// The WAL of one run from the start of a segment on. It must not be used after an error.
#[derive(Debug)]
pub struct WalCopy<S> {
    chain: Chain,
    spool: S,
    /// The LSN of the first byte in the spool.
    first: u64,
    /// As in [`WalSpan::start`].
    start: u64,
    files: String,
}

impl WalSpan {
    #[cfg(test)]
    pub(crate) fn for_test(geometry: Geometry, end: u64) -> WalSpan {
        let [run, files, final_pages] = Default::default();
        WalSpan { geometry, start: 0, end, run, files, final_pages }
    }

    pub fn timeline(&self) -> u32 {
        self.geometry.timeline
    }

    pub fn bytes(&self) -> u64 {
        self.end - self.start
    }

    /// Returns the name of the last segment, and the number of its bytes that belong to the span.
    pub fn last_file(&self) -> (String, u64) {
        (self.geometry.name(self.last_segment()), self.end - self.last_segment())
    }

    /// Returns true for the name of a later segment, or of a file about one.
    pub fn ends_before(&self, name: &str) -> bool {
        self.geometry.segment_of_file(name).is_some_and(|segment| segment > self.last_segment())
    }

    /// Returns a span that no backup can continue.
    pub(crate) fn cut_at(&self, end: u64) -> WalSpan {
        WalSpan { end, final_pages: String::new(), ..self.clone() }
    }

    pub(crate) fn last_segment(&self) -> u64 {
        self.geometry.segment(self.end.saturating_sub(1))
    }
}

impl<S: Spool> WalCopy<S> {
    /// Begins a history at the present segment. Its full backup must be captured after this call.
    pub fn begin(source: &dyn Source, layout: Layout, spool: S) -> Result<WalCopy<S>, Obstacle> {
        let mut chain = Chain::open(source, layout, 0)?;
        let first = chain.geometry().segment(chain.lsn());
        chain.rewind_to(first);
        let files = digest_of_files(source, &chain.layout)?;
        Ok(WalCopy { chain, spool, first, start: first, files })
    }

    /// Goes on from the last segment of an earlier backup, and reads the WAL since then.
    pub fn resume(
        source: &dyn Source,
        layout: Layout,
        spool: S,
        earlier: &WalSpan,
    ) -> Result<WalCopy<S>, Obstacle> {
        let mut copy = WalCopy::begin(source, layout, spool)?;
        if (copy.chain.run_digest(), copy.chain.geometry())
            != (earlier.run.clone(), earlier.geometry)
        {
            return Err(Obstacle::NewRun);
        }
        if copy.files != earlier.files {
            return Err(Obstacle::FileChanged);
        }
        copy.start = earlier.start;
        copy.first = earlier.last_segment();
        copy.chain.rewind_to(copy.first);
        let end = copy.present_end(source)?;
        copy.read_up_to(source, end)?;
        if end < earlier.end || copy.digest_of_final_pages(earlier.end)? != earlier.final_pages {
            return Err(Obstacle::Gap);
        }
        Ok(copy)
    }

    /// Spools some of the new pages. Returns true if there were no more.
    pub fn advance(&mut self, source: &dyn Source) -> Result<bool, Obstacle> {
        let pages = self.chain.read_unconfirmed(source)?;
        self.spool.write(pages.lsn - self.first, &pages.bytes)?;
        Ok(pages.is_all)
    }

    /// Returns the LSN after the last byte that the WAL has had at an instant during this call.
    pub fn present_end(&self, source: &dyn Source) -> Result<u64, Obstacle> {
        self.chain.present_end(source)
    }

    /// Spools the WAL up to a [`WalCopy::present_end`], and makes sure that it continues the history.
    pub fn span_up_to(&mut self, source: &dyn Source, end: u64) -> Result<WalSpan, Obstacle> {
        self.read_up_to(source, end)?;
        self.chain.check_start(source)?;
        if digest_of_files(source, &self.chain.layout)? != self.files {
            return Err(Obstacle::FileChanged);
        }
        Ok(WalSpan {
            geometry: self.chain.geometry(),
            start: self.start,
            end,
            run: self.chain.run_digest(),
            files: self.files.clone(),
            final_pages: self.digest_of_final_pages(end)?,
        })
    }

    /// Returns the segments of `span` that the earlier backup lacks, or has only in part.
    pub fn segments(&self, span: &WalSpan) -> Vec<SpooledSegment> {
        let size = span.geometry.segment_bytes;
        let segment = |lsn: u64| SpooledSegment {
            name: span.geometry.name(lsn),
            spooled: lsn - self.first..span.end.min(lsn + size) - self.first,
            size,
        };
        (self.first..span.end).step_by(size as usize).map(segment).collect()
    }

    /// Returns true for a file of the earlier backup that gives way to [`WalCopy::segments`]: one of those
    /// segments, a recycled one, or the archive status of either.
    pub fn replaces(&self, name: &str) -> bool {
        self.chain.geometry().segment_of_file(name).is_some_and(|segment| segment >= self.first)
    }

    /// Reads at least once, because the last page may have grown since it was spooled.
    fn read_up_to(&mut self, source: &dyn Source, end: u64) -> Result<(), Obstacle> {
        while !self.advance(source)? && self.chain.lsn() < end {}
        Ok(())
    }

    fn digest_of_final_pages(&self, end: u64) -> Result<String, Fault> {
        let geometry = self.chain.geometry();
        let last_page = (end - 1) - (end - 1) % geometry.page_bytes;
        let mut hasher = blake3::Hasher::new();
        let mut buffer = Vec::new();
        for lsn in (geometry.segment(last_page)..last_page).step_by(HASH_BYTES as usize) {
            buffer.resize(HASH_BYTES.min(last_page - lsn) as usize, 0);
            self.spool.read(lsn - self.first, &mut buffer)?;
            hasher.update(&buffer);
        }
        Ok(hasher.finalize().to_string())
    }
}

/// Hashes the names and stamps of the files in the server's directories that no recovery writes. Slots
/// count by their names: one that came back after it was dropped would keep WAL until the disk is full.
fn digest_of_files(source: &dyn Source, layout: &Layout) -> Result<String, Fault> {
    let database = layout.database();
    let slots = database.entry(REPLICATION_SLOTS);
    let is_skipped = |path: &EntryPath| {
        let is_elsewhere =
            !database.contains(path) && !layout.directories().any(|own| own.is_within(path));
        is_elsewhere || source.is_excluded(path)
    };
    let mut stamps = BTreeMap::new();
    source.files().list_except(&is_skipped, &mut |listed| {
        let is_slot = listed.path.parent().as_ref() == Some(&slots)
            && listed.path.name().is_some_and(may_be_permanent_slot);
        if is_slot {
            stamps.insert(listed.path, Vec::new());
        } else if listed.kind != Kind::Directory && database.is_beyond_wal(&listed.path) {
            stamps.insert(listed.path, listed.stamp.as_bytes().to_vec());
        }
        Ok(())
    })?;
    let mut hasher = blake3::Hasher::new();
    for (path, stamp) in stamps {
        hasher.update(&path.relative()).update(&[0]).update(&stamp);
    }
    Ok(hasher.finalize().to_string())
}
