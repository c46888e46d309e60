//! Writes the stored WAL batches into the `pg_wal` of a volume copy, at a promotion.
//!
//! The copy is crash-consistent, so its data files may depend on every byte of its own WAL. Two rules
//! protect that WAL, whatever the store contains:
//!
//! - Write nothing until the shipped WAL overlaps and matches the copy's own.
//! - Replace a page only by one that contains all its bytes. The server only appends to a page, whose
//!   remainder is zeros.
//!
//! Writing stops at the first gap or mismatch, or at the cut-off LSN. It only ever extends the copy's
//! WAL, so the server can recover wherever it stops, and it can be repeated after a crash.

use crate::archive;
use crate::files::{below, read};
use crate::geometry::written_bytes;
use crate::message::{Beginning, Message, Position, Record};
use jaco_model::{Fault, WallMs};
use jaco_refresh::{Change, Destination, EntryPath, Kind, Metadata};
use std::collections::BTreeSet;

/// Writes the messages of one chain into a volume copy.
pub(crate) struct WalWriter<'a> {
    copy: &'a mut dyn Destination,
    /// The position of the next message. It is `None` after a hole.
    expected: Option<Position>,
    wal: Option<(Beginning, EntryPath)>,
    /// The LSN of the first page that was not final, once there was a page.
    next: Option<u64>,
    /// The last version of that page. It is written last, because a later batch may replace it.
    open_page: Vec<u8>,
    has_met_copy: bool,
    /// No byte at or after this LSN is written.
    cutoff: u64,
    /// True once a batch has had bytes after the cut-off LSN.
    is_cut: bool,
    /// The segments that have their size and their owner.
    prepared: BTreeSet<EntryPath>,
    /// The progress at the last batch, whose open page may not be written yet.
    taken: Progress,
    /// The progress at the last batch whose open page the copy has.
    written: Progress,
}

/// The extent of the WAL in the volume copy after writing.
pub(crate) enum WriteOutcome {
    /// The copy has the WAL up to the cut-off LSN, and the store has more.
    Cut,
    /// The copy has the WAL up to this time.
    Until(Option<WallMs>),
}

/// The latest values of these fields of [`Record::Batch`].
#[derive(Clone, Copy, Default)]
struct Progress {
    time: Option<WallMs>,
    archived: Option<u64>,
}

impl<'a> WalWriter<'a> {
    pub(crate) fn new(
        copy: &'a mut dyn Destination,
        first: Position,
        cutoff: u64,
    ) -> WalWriter<'a> {
        WalWriter {
            copy,
            expected: Some(first),
            wal: None,
            next: None,
            open_page: Vec::new(),
            has_met_copy: false,
            cutoff,
            is_cut: false,
            prepared: BTreeSet::new(),
            taken: Progress::default(),
            written: Progress::default(),
        }
    }

    /// Returns false if the message does not continue the WAL.
    pub(crate) fn take(&mut self, message: Message) -> Result<bool, Fault> {
        if self.expected != Some(message.position) {
            return Ok(false);
        }
        let pages = message.pages();
        let is_written = match (message.record, pages) {
            (Record::Begin(beginning), _) => self.begin(beginning),
            (Record::Batch { lsn, .. }, Some(pages)) if self.passes_cutoff(lsn, &pages) => {
                self.is_cut = self.write_up_to_cutoff(lsn, pages)?;
                false
            }
            (Record::Batch { lsn, has_open_page, time, archived, .. }, Some(pages)) => {
                let is_written =
                    pages.is_empty() || self.write_batch(lsn, &pages, has_open_page)?;
                if is_written {
                    self.taken.time = time.or(self.taken.time);
                    self.taken.archived = archived.max(self.taken.archived);
                }
                is_written
            }
            (Record::Batch { .. }, None) => false,
        };
        self.expected = is_written.then_some(message.position.next());
        Ok(is_written)
    }

    pub(crate) fn finish(mut self) -> Result<WriteOutcome, Fault> {
        let open_page = std::mem::take(&mut self.open_page);
        if let Some(lsn) = self.next
            && !open_page.is_empty()
        {
            if self.write_pages(lsn, &open_page)? {
                self.written = self.taken;
            } else {
                self.is_cut = false;
            }
        }
        if self.has_met_copy
            && let Some(end) = self.written.archived
            && let Some((beginning, directory)) = &self.wal
        {
            archive::mark(&mut *self.copy, beginning, directory, end)?;
        }
        self.copy.sync()?;
        if !self.has_met_copy {
            return Ok(WriteOutcome::Until(None));
        }
        Ok(if self.is_cut { WriteOutcome::Cut } else { WriteOutcome::Until(self.written.time) })
    }

    fn passes_cutoff(&self, lsn: u64, pages: &[u8]) -> bool {
        written_bytes(pages) > self.cutoff.saturating_sub(lsn)
    }

    /// Writes the pages as they were when the WAL ended at the cut-off LSN.
    fn write_up_to_cutoff(&mut self, lsn: u64, mut pages: Vec<u8>) -> Result<bool, Fault> {
        let Some((Beginning { geometry, .. }, _)) = self.wal else { return Ok(false) };
        let kept = self.cutoff.saturating_sub(lsn);
        if kept == 0 {
            return Ok(true);
        }
        pages.truncate(kept as usize);
        pages.resize(kept.next_multiple_of(geometry.page_bytes) as usize, 0);
        self.write_batch(lsn, &pages, true)
    }

    fn begin(&mut self, beginning: Beginning) -> bool {
        let (part, relative) = &beginning.directory;
        let Some(directory) = EntryPath::new(*part, relative) else { return false };
        let is_valid = beginning.geometry.is_valid();
        if is_valid {
            self.wal = Some((beginning, directory));
        }
        is_valid
    }

    fn write_batch(&mut self, lsn: u64, pages: &[u8], has_open_page: bool) -> Result<bool, Fault> {
        let Some((Beginning { geometry, .. }, _)) = self.wal else { return Ok(false) };
        let length = pages.len() as u64;
        let fits = self.next.is_none_or(|next| next == lsn)
            && (lsn | length).is_multiple_of(geometry.page_bytes)
            && geometry.offset(lsn) + length <= geometry.segment_bytes
            && lsn.checked_add(length).is_some();
        if !fits {
            return Ok(false);
        }
        let open_bytes = if has_open_page { geometry.page_bytes as usize } else { 0 };
        let (final_pages, open_page) = pages.split_at(pages.len() - open_bytes);
        if !final_pages.is_empty() {
            if !self.write_pages(lsn, final_pages)? {
                return Ok(false);
            }
            self.written = self.taken;
        }
        self.next = Some(lsn + final_pages.len() as u64);
        self.open_page = open_page.to_vec();
        Ok(true)
    }

    /// Writes pages of one segment. Returns false, and writes none, if the copy has other bytes.
    fn write_pages(&mut self, lsn: u64, bytes: &[u8]) -> Result<bool, Fault> {
        let Some((beginning, directory)) = self.wal.clone() else { return Ok(false) };
        let geometry = beginning.geometry;
        let path = below(&directory, &geometry.name(lsn));
        let offset = geometry.offset(lsn);
        let present = read(&*self.copy, &path, offset, bytes.len() as u64)?;
        let mut first = self.has_met_copy.then_some(0);
        for ((own, page), (_, stored)) in
            geometry.pages(lsn, &present).zip(geometry.pages(lsn, bytes))
        {
            if geometry.has_lsn(page, own) {
                if !extends(stored, page) {
                    return Ok(false);
                }
                first = first.or(Some(own - lsn));
            }
        }
        // The copy's server had already recycled these pages, so its recovery begins after them.
        let Some(first) = first else { return Ok(true) };
        self.has_met_copy = true;
        if present != bytes {
            self.prepare(&path, &beginning)?;
            let change = Change::Write { offset: offset + first, bytes: &bytes[first as usize..] };
            self.copy.apply(&path, &change)?;
        }
        Ok(true)
    }

    /// Sets the size and the owner of a segment, even if an interrupted attempt has created it.
    fn prepare(&mut self, path: &EntryPath, beginning: &Beginning) -> Result<(), Fault> {
        if !self.prepared.insert(path.clone()) {
            return Ok(());
        }
        if self.copy.open(path)?.is_none() {
            self.copy.apply(path, &Change::Create(Kind::File))?;
        }
        describe_segment(self.copy, path, beginning)
    }
}

/// Sets the size and the owner of a segment.
pub(crate) fn describe_segment(
    copy: &mut dyn Destination,
    path: &EntryPath,
    beginning: &Beginning,
) -> Result<(), Fault> {
    copy.apply(path, &Change::Resize(beginning.geometry.segment_bytes))?;
    let owner = beginning.owner;
    let metadata = Metadata {
        mode: owner.mode,
        uid: owner.uid,
        gid: owner.gid,
        is_allocated: true,
        ..Metadata::default()
    };
    copy.apply(path, &Change::Describe(metadata))
}

/// Returns true if `later` has every byte that the server had written to `earlier`.
fn extends(later: &[u8], earlier: &[u8]) -> bool {
    later.iter().zip(earlier).all(|(later, earlier)| *earlier == 0 || later == earlier)
}
