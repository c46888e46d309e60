//! Writes stored pages into the `pg_wal` of a copy.
//!
//! The copy's data files may depend on every byte of its own log. So two rules hold, whatever the
//! store has:
//!
//! - Nothing is written before a stored page has met its earlier version in the copy.
//! - A page of the copy is replaced only by one that has all its bytes. The server only appends to a
//!   page, whose rest is zeros.
//!
//! So a log that is cut at a mark never ends before the copy's own.

use crate::archive;
use crate::files::{below, read};
use crate::geometry::written_bytes;
use crate::message::{Beginning, Message, Position, Record};
use jaco_model::{Fault, WallMs};
use jaco_refresh::{Change, Destination, EntryPath, Kind, Metadata};
use std::collections::BTreeSet;

/// The laying of one log.
pub(crate) struct Laying<'a> {
    copy: &'a mut dyn Destination,
    /// The position of the next message. It is `None` after a hole.
    expected: Option<Position>,
    log: Option<(Beginning, EntryPath)>,
    /// The address of the first page that was not final, once there was a page.
    next: Option<u64>,
    /// The last version of that page. It is written last, because a later round may replace it.
    open_page: Vec<u8>,
    has_met_copy: bool,
    /// The address from which no byte is laid.
    mark: u64,
    /// True once a round has had bytes after the mark.
    is_cut: bool,
    /// The segments that have their size and their owner.
    prepared: BTreeSet<EntryPath>,
    /// The progress at the last round, whose open page may not be written yet.
    taken: Progress,
    /// The progress at the last round whose open page the copy has.
    laid: Progress,
}

/// The result of a laying.
pub(crate) enum Laid {
    /// The copy has the log up to the mark, and the store has more.
    Cut,
    /// The copy has the log up to this time.
    Until(Option<WallMs>),
}

/// The latest values of these fields of [`Record::Round`].
#[derive(Clone, Copy, Default)]
struct Progress {
    time: Option<WallMs>,
    archived: Option<u64>,
}

impl<'a> Laying<'a> {
    pub(crate) fn new(copy: &'a mut dyn Destination, first: Position, mark: u64) -> Laying<'a> {
        Laying {
            copy,
            expected: Some(first),
            log: None,
            next: None,
            open_page: Vec::new(),
            has_met_copy: false,
            mark,
            is_cut: false,
            prepared: BTreeSet::new(),
            taken: Progress::default(),
            laid: Progress::default(),
        }
    }

    /// Returns false if the message does not continue the log.
    pub(crate) fn take(&mut self, message: Message) -> Result<bool, Fault> {
        if self.expected != Some(message.position) {
            return Ok(false);
        }
        let pages = message.pages();
        let is_laid = match (message.record, pages) {
            (Record::Begin(beginning), _) => self.begin(beginning),
            (Record::Round { address, .. }, Some(pages)) if self.passes_mark(address, &pages) => {
                self.is_cut = self.lay_up_to_mark(address, pages)?;
                false
            }
            (Record::Round { address, has_open_page, time, archived, .. }, Some(pages)) => {
                let is_laid = pages.is_empty() || self.lay_round(address, &pages, has_open_page)?;
                if is_laid {
                    self.taken.time = time.or(self.taken.time);
                    self.taken.archived = archived.max(self.taken.archived);
                }
                is_laid
            }
            (Record::Round { .. }, None) => false,
        };
        self.expected = is_laid.then_some(message.position.next());
        Ok(is_laid)
    }

    pub(crate) fn finish(mut self) -> Result<Laid, Fault> {
        let open_page = std::mem::take(&mut self.open_page);
        if let Some(address) = self.next
            && !open_page.is_empty()
        {
            if self.lay_pages(address, &open_page)? {
                self.laid = self.taken;
            } else {
                self.is_cut = false;
            }
        }
        if self.has_met_copy
            && let Some(end) = self.laid.archived
            && let Some((beginning, directory)) = &self.log
        {
            archive::mark(&mut *self.copy, beginning, directory, end)?;
        }
        self.copy.sync()?;
        if !self.has_met_copy {
            return Ok(Laid::Until(None));
        }
        Ok(if self.is_cut { Laid::Cut } else { Laid::Until(self.laid.time) })
    }

    fn passes_mark(&self, address: u64, pages: &[u8]) -> bool {
        written_bytes(pages) > self.mark.saturating_sub(address)
    }

    /// Lays the pages as they were when the log ended at the mark.
    fn lay_up_to_mark(&mut self, address: u64, mut pages: Vec<u8>) -> Result<bool, Fault> {
        let Some((Beginning { geometry, .. }, _)) = self.log else { return Ok(false) };
        let kept = self.mark.saturating_sub(address);
        if kept == 0 {
            return Ok(true);
        }
        pages.truncate(kept as usize);
        pages.resize(kept.next_multiple_of(geometry.page_bytes) as usize, 0);
        self.lay_round(address, &pages, true)
    }

    fn begin(&mut self, beginning: Beginning) -> bool {
        let (part, relative) = &beginning.directory;
        let Some(directory) = EntryPath::new(*part, relative) else { return false };
        let is_valid = beginning.geometry.is_valid();
        if is_valid {
            self.log = Some((beginning, directory));
        }
        is_valid
    }

    fn lay_round(
        &mut self,
        address: u64,
        pages: &[u8],
        has_open_page: bool,
    ) -> Result<bool, Fault> {
        let Some((Beginning { geometry, .. }, _)) = self.log else { return Ok(false) };
        let length = pages.len() as u64;
        let fits = self.next.is_none_or(|next| next == address)
            && (address | length).is_multiple_of(geometry.page_bytes)
            && geometry.offset(address) + length <= geometry.segment_bytes
            && address.checked_add(length).is_some();
        if !fits {
            return Ok(false);
        }
        let open_bytes = if has_open_page { geometry.page_bytes as usize } else { 0 };
        let (final_pages, open_page) = pages.split_at(pages.len() - open_bytes);
        if !final_pages.is_empty() {
            if !self.lay_pages(address, final_pages)? {
                return Ok(false);
            }
            self.laid = self.taken;
        }
        self.next = Some(address + final_pages.len() as u64);
        self.open_page = open_page.to_vec();
        Ok(true)
    }

    /// Writes pages of one segment. Returns false, and writes none, if the copy has other bytes.
    fn lay_pages(&mut self, address: u64, bytes: &[u8]) -> Result<bool, Fault> {
        let Some((beginning, directory)) = self.log.clone() else { return Ok(false) };
        let geometry = beginning.geometry;
        let path = below(&directory, &geometry.name(address));
        let offset = geometry.offset(address);
        let present = read(&*self.copy, &path, offset, bytes.len() as u64)?;
        let mut first = self.has_met_copy.then_some(0);
        for ((own, page), (_, stored)) in
            geometry.pages(address, &present).zip(geometry.pages(address, bytes))
        {
            if geometry.has_address(page, own) {
                if !extends(stored, page) {
                    return Ok(false);
                }
                first = first.or(Some(own - address));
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

    /// Gives a segment its size and its owner, also if an interrupted laying has created it.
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
