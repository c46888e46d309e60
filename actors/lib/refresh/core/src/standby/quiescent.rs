//! Reads a crash-consistent recovery point without pausing the writers (ADR 0093).
//!
//! The method is optimistic: list the files, read them, and list them again. An entry that has the
//! same stamp both times has not changed in between ([`crate::listing`] has the conditions). If these
//! intervals share an instant, the data is what a snapshot at that instant would contain. Otherwise
//! the attempt is discarded.
//!
//! Only the active entries of a [`WorkingSet`] must be quiescent, and only while they are read. If many
//! changed files are no longer being written, they form a **backlog**, which is read last.
//!
//! | step | it fails if |
//! |---|---|
//! | flush the backlog | a file has another stamp |
//! | list the active entries | one is not still |
//! | flush the files that are due; the instant follows | one has another stamp |
//! | read them, and list the active entries again | the listing differs |
//! | check the idle entries | one has another stamp |
//! | read the backlog, and settled files that were too large to read earlier | one has another stamp |

use super::comparison::is_provisional;
use crate::index::Index;
use crate::listing::Listing;
use crate::memory::Messages;
use crate::sender::{Deferred, Outgoing, is_due};
use crate::working_set::WorkingSet;
use crate::{EntryPath, Files, Kind, Listed, Pipe, Stamp};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::PassKind;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// An attempt keeps this many bytes of its messages in memory.
const WITHHELD_BYTES_MAX: usize = 8 << 20;

/// Settled files are read last if they have more bytes than this together.
const EARLY_BYTES_MAX: u64 = 4 << 20;

/// With this many, the changed files that are settled become the backlog.
const BACKLOG_MIN: usize = 32;

/// The entries of a full listing, divided for attempts at a recovery point.
#[derive(Debug)]
pub struct QuiescentPoint {
    set: WorkingSet<Listed, Listing>,
    /// Changed files that are checked like idle ones, and so are not active. Otherwise each failed scan
    /// would leave more to read, and the next one would need a longer quiescence.
    backlog: BTreeMap<EntryPath, Listed>,
    /// The stamp with which a file was flushed, and whether that was settled.
    flushed: RefCell<BTreeMap<EntryPath, (Stamp, bool)>>,
}

/// The result of one attempt at a [`QuiescentPoint`].
#[derive(Debug)]
pub enum Attempt {
    /// The standby has all but the seal.
    Sent,
    /// This active entry was not quiescent. Another attempt may succeed.
    Disturbed(EntryPath),
    /// This other entry has changed. A further attempt needs a new listing.
    Outdated(EntryPath),
}

impl QuiescentPoint {
    /// The recovery point leaves the directories `covered_by_wal` as they are in the copies.
    pub(super) fn new(
        index: &Index,
        listing: Listing,
        covered_by_wal: &[EntryPath],
    ) -> QuiescentPoint {
        let mut set = WorkingSet::of_index(index, listing, covered_by_wal);
        // A file was flushed before it got its provisional stamp.
        let flushed = set
            .active
            .iter()
            .filter_map(|path| set.listing.get(path))
            .filter(|listed| is_provisional(index, listed))
            .map(|listed| (listed.path.clone(), (listed.stamp, true)));
        let flushed = RefCell::new(BTreeMap::from_iter(flushed));
        let backlog = backlog(&set);
        set.active.retain(|path| !backlog.contains_key(path));
        QuiescentPoint { set, backlog, flushed }
    }

    /// Returns true if the recovery point leaves the directories of a database to its WAL.
    pub fn is_files_only(&self) -> bool {
        self.set.is_files_only()
    }

    /// Returns the bytes of all files, without holes.
    pub(super) fn data_bytes(&self) -> u64 {
        self.set.listing.data_bytes
    }

    /// Sends the changes. The index gets them only with [`Attempt::Sent`].
    pub(super) fn attempt(
        &self,
        index: &mut Index,
        source: &dyn Files,
        at_instant: &mut dyn FnMut(),
        pipe: &dyn Pipe,
    ) -> Result<Attempt, Fault> {
        for listed in self.backlog.values() {
            if !self.flush(listed, source)? {
                return Ok(Attempt::Outdated(listed.path.clone()));
            }
        }
        let mut first = self.set.list_active(source)?;
        if let Some(path) = largest(first.entries.iter().filter(|listed| !listed.is_still)) {
            return Ok(Attempt::Disturbed(path));
        }
        if let Some(path) = self.set.displaced(&first).pop_first() {
            return Ok(Attempt::Outdated(path));
        }
        first.entries.extend(self.backlog.values().cloned());
        first.entries.sort_by(|one, other| one.path.cmp(&other.path));
        let mut draft = self.set.draft(index);
        draft.copy_from(index, self.backlog.keys());
        let outgoing = Outgoing::plan(&mut draft, first, source, pipe)?;
        let attempt = match self.read(&outgoing, &mut draft, source, at_instant, pipe) {
            Err(fault) if fault.code == ErrorCode::ForeignWriter => {
                let changed = self.changed_active(&outgoing.listing, source)?;
                Attempt::Disturbed(changed.unwrap_or_else(|| EntryPath::root(0)))
            }
            attempt => attempt?,
        };
        if matches!(attempt, Attempt::Sent) {
            // The message that this returns has the digest of the draft alone.
            outgoing.end(&mut draft, pipe)?;
            self.set.commit(index, draft);
        }
        Ok(attempt)
    }

    fn read(
        &self,
        outgoing: &Outgoing,
        draft: &mut Index,
        source: &dyn Files,
        at_instant: &mut dyn FnMut(),
        pipe: &dyn Pipe,
    ) -> Result<Attempt, Fault> {
        let mut settled = Deferred::new();
        let mut settled_bytes = 0;
        let entries = outgoing.listing.entries.iter().zip(draft.entries.values());
        for (listed, _) in
            entries.filter(|(listed, entry)| listed.size > 0 && is_due(listed, entry))
        {
            if !self.flush(listed, source)? {
                return Ok(Attempt::Disturbed(listed.path.clone()));
            }
            if listed.is_settled {
                settled.insert(listed.path.clone(), listed.stamp);
                settled_bytes += listed.data_bytes;
            }
        }
        at_instant();
        let none = Deferred::new();
        let defers = settled_bytes > EARLY_BYTES_MAX || !self.backlog.is_empty();
        let deferred = if defers { &settled } else { &none };
        outgoing.read(draft, PassKind::Point, deferred, source, pipe)?;
        if let Some(path) = self.changed_active(&outgoing.listing, source)? {
            return Ok(Attempt::Disturbed(path));
        }
        if let Some(path) = source.changed(&Vec::from_iter(self.set.idle()))?.pop() {
            return Ok(Attempt::Outdated(path));
        }
        outgoing.read_deferred(draft, deferred, source, pipe)?;
        // A younger stamp stays untrusted, because its write may still land.
        for listed in settled.keys().filter_map(|path| outgoing.listing.get(path)) {
            draft.entry(&listed.path)?.origin.stamp = Some(listed.stamp_after_reading());
        }
        Ok(Attempt::Sent)
    }

    /// Returns true if the file was flushed as it is listed, so that each later write changes its stamp.
    ///
    /// A flush waits for the disk. If each attempt repeated them all, no quiescence might be long enough.
    fn flush(&self, listed: &Listed, source: &dyn Files) -> Result<bool, Fault> {
        let state = (listed.stamp, listed.is_settled);
        if self.flushed.borrow().get(&listed.path) == Some(&state) {
            return Ok(true);
        }
        let Some(file) = source.open(&listed.path)? else { return Ok(false) };
        let is_flushed = file.stamp()? == listed.stamp && file.flush()?;
        if is_flushed {
            self.flushed.borrow_mut().insert(listed.path.clone(), state);
        }
        Ok(is_flushed)
    }

    /// Lists the active entries again, and returns the largest that differs.
    fn changed_active(
        &self,
        first: &Listing,
        source: &dyn Files,
    ) -> Result<Option<EntryPath>, Fault> {
        let second = self.set.list_active(source)?;
        let changed = first.entries.iter().filter(|listed| {
            !self.backlog.contains_key(&listed.path)
                && !has_stamp(&second, &listed.path, listed.stamp)
        });
        let added = second.entries.iter().filter(|listed| first.get(&listed.path).is_none());
        Ok(largest(changed.chain(added)))
    }
}

fn backlog(set: &WorkingSet<Listed, Listing>) -> BTreeMap<EntryPath, Listed> {
    let mut backlog = BTreeMap::new();
    for listed in set.active.iter().filter_map(|path| set.listing.get(path)) {
        if listed.kind == Kind::File && listed.is_settled && !listed.has_several_names {
            backlog.insert(listed.path.clone(), listed.clone());
        }
    }
    if backlog.len() < BACKLOG_MIN { BTreeMap::new() } else { backlog }
}

fn has_stamp(listing: &Listing, path: &EntryPath, stamp: Stamp) -> bool {
    listing.get(path).is_some_and(|listed| listed.stamp == stamp)
}

fn largest<'a>(entries: impl Iterator<Item = &'a Listed>) -> Option<EntryPath> {
    entries.max_by_key(|listed| listed.size).map(|listed| listed.path.clone())
}

/// A pipe that keeps its messages until they are many. A failed attempt thus seldom reaches the
/// standby, which would have to send its whole index again.
pub(super) struct Withheld<'a> {
    pipe: &'a dyn Pipe,
    messages: Messages,
    /// The size of all messages so far. Its lock keeps their order.
    bytes: Mutex<usize>,
}

impl<'a> Withheld<'a> {
    pub(super) fn new(pipe: &'a dyn Pipe) -> Withheld<'a> {
        Withheld { pipe, messages: Messages::default(), bytes: Mutex::new(0) }
    }

    pub(super) fn has_overflowed(&self) -> bool {
        *self.locked() > WITHHELD_BYTES_MAX
    }

    pub(super) fn release(&self) -> Result<(), Fault> {
        self.messages.take().into_iter().try_for_each(|message| self.pipe.send(message))
    }

    fn locked(&self) -> MutexGuard<'_, usize> {
        self.bytes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pipe for Withheld<'_> {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        let mut bytes = self.locked();
        *bytes = bytes.saturating_add(message.len());
        self.messages.send(message)?;
        if *bytes > WITHHELD_BYTES_MAX { self.release() } else { Ok(()) }
    }
}
