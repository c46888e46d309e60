//! Reads a crash-consistent recovery point without pausing the writers (ADR 0093).
//!
//! The method is optimistic: list the files, read them, and list them again. An entry that has the
//! same stamp both times has not changed in between ([`crate::listing`] has the conditions). If these
//! intervals share an instant, the data is what a snapshot at that instant would contain. Otherwise
//! the attempt is discarded.
//!
//! Listing a large tree takes longer than most writers stay idle. So the entries that may differ from
//! the standby, the **active** ones, are listed separately, and must be quiescent only while they are
//! read. Full listings before and after the attempt cover the **idle** ones. If many changed files
//! are no longer being written, they form a **backlog**, which is read last.
//!
//! | step | it fails if |
//! |---|---|
//! | flush the backlog | a file has another stamp |
//! | list the active entries | one is not still |
//! | flush the files that are due; the instant follows | one has another stamp |
//! | read them, and list the active entries again | the listing differs |
//! | list all entries | an idle one has another stamp |
//! | read the backlog, and settled files that were too large to read earlier | one has another stamp |

use super::comparison::{differing, is_provisional, is_within_any};
use crate::index::Index;
use crate::listing::Listing;
use crate::memory::Messages;
use crate::sender::{Deferred, Outgoing, is_due};
use crate::{EntryPath, Files, Kind, Listed, Pipe, Stamp};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::PassKind;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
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
    /// The entries that may differ from the standby, and the directories above them.
    active: BTreeSet<EntryPath>,
    /// Active files that are checked like idle ones. Otherwise each failed scan would leave more to
    /// read, and the next one would need a longer quiescence.
    backlog: BTreeMap<EntryPath, Listed>,
    /// The stamp with which a file was flushed, and whether that was settled.
    flushed: RefCell<BTreeMap<EntryPath, (Stamp, bool)>>,
    /// The backlog, and the topmost of the entries that are not active.
    skipped: BTreeSet<EntryPath>,
    /// The identity of each directory that has a skipped entry.
    parents: BTreeMap<EntryPath, (u64, u64)>,
    /// The backlog, and the entries that are neither active nor left to the WAL.
    idle: Vec<(EntryPath, Stamp)>,
    is_files_only: bool,
    pub(super) data_bytes: u64,
}

/// The result of one attempt at a [`QuiescentPoint`].
#[derive(Debug)]
pub enum Attempt {
    /// The standby has all but the seal.
    Sent,
    /// This active entry was not quiescent. Another attempt may succeed.
    Disturbed(EntryPath),
    /// This other entry has changed. A new recovery point can begin with the listing.
    Outdated(EntryPath, Listing),
}

impl QuiescentPoint {
    /// The recovery point leaves the directories `covered_by_wal` as they are in the copies.
    pub(super) fn new(
        index: &Index,
        listing: &Listing,
        covered_by_wal: &[EntryPath],
    ) -> QuiescentPoint {
        let active = active_paths(index, listing, covered_by_wal);
        let backlog = backlog(listing, &active);
        let mut skipped = BTreeSet::new();
        let mut parents = BTreeMap::new();
        let mut idle = Vec::new();
        for listed in &listing.entries {
            if active.contains(&listed.path) && !backlog.contains_key(&listed.path) {
                continue;
            }
            if !is_within_any(&listed.path, covered_by_wal) {
                idle.push((listed.path.clone(), listed.stamp));
            }
            let parent = listed.path.parent();
            if parent.as_ref().is_none_or(|parent| active.contains(parent)) {
                skipped.insert(listed.path.clone());
                if let Some(parent) = parent.and_then(|parent| listing.get(&parent)) {
                    parents.insert(parent.path.clone(), parent.identity);
                }
            }
        }
        // A file was flushed before it got its provisional stamp.
        let flushed = active
            .iter()
            .filter_map(|path| listing.get(path))
            .filter(|listed| is_provisional(index, listed))
            .map(|listed| (listed.path.clone(), (listed.stamp, true)));
        let flushed = RefCell::new(BTreeMap::from_iter(flushed));
        let is_files_only = !covered_by_wal.is_empty();
        QuiescentPoint {
            active,
            backlog,
            flushed,
            skipped,
            parents,
            idle,
            is_files_only,
            data_bytes: listing.data_bytes,
        }
    }

    /// Returns true if the recovery point leaves the directories of a database to its WAL.
    pub fn is_files_only(&self) -> bool {
        self.is_files_only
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
                return Ok(Attempt::Outdated(listed.path.clone(), Listing::of(source)?));
            }
        }
        let mut first = Listing::except(source, &self.skipped)?;
        if let Some(path) = largest(first.entries.iter().filter(|listed| !listed.is_still)) {
            return Ok(Attempt::Disturbed(path));
        }
        if let Some(path) = self.replaced_parent(&first) {
            return Ok(Attempt::Outdated(path, Listing::of(source)?));
        }
        first.entries.extend(self.backlog.values().cloned());
        first.entries.sort_by(|one, other| one.path.cmp(&other.path));
        let mut draft = Index::new(index.key, index.parts.clone());
        let known = self.active.iter().filter_map(|path| index.entries.get_key_value(path));
        draft.entries.extend(known.map(|(path, entry)| (path.clone(), entry.clone())));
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
            for path in &self.active {
                index.entries.remove(path);
            }
            index.entries.extend(draft.entries);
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
        if let Some(outdated) = self.check_idle(source)? {
            return Ok(outdated);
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

    fn replaced_parent(&self, active: &Listing) -> Option<EntryPath> {
        let replaced = self.parents.iter().find(|(path, identity)| {
            active.get(path).is_none_or(|listed| {
                listed.identity != **identity || listed.kind != Kind::Directory
            })
        });
        replaced.map(|(path, _)| path.clone())
    }

    /// Lists the active entries again, and returns the largest that differs.
    fn changed_active(
        &self,
        first: &Listing,
        source: &dyn Files,
    ) -> Result<Option<EntryPath>, Fault> {
        let second = Listing::except(source, &self.skipped)?;
        let changed = first.entries.iter().filter(|listed| {
            !self.backlog.contains_key(&listed.path)
                && !has_stamp(&second, &listed.path, listed.stamp)
        });
        let added = second.entries.iter().filter(|listed| first.get(&listed.path).is_none());
        Ok(largest(changed.chain(added)))
    }

    /// Returns [`Attempt::Outdated`] if an idle entry has changed.
    fn check_idle(&self, source: &dyn Files) -> Result<Option<Attempt>, Fault> {
        if self.idle.is_empty() {
            return Ok(None);
        }
        let listing = Listing::of(source)?;
        let changed = self.idle.iter().find(|(path, stamp)| !has_stamp(&listing, path, *stamp));
        Ok(changed.map(|(path, _)| Attempt::Outdated(path.clone(), listing)))
    }
}

fn active_paths(
    index: &Index,
    listing: &Listing,
    covered_by_wal: &[EntryPath],
) -> BTreeSet<EntryPath> {
    let in_doubt =
        listing.entries.iter().filter(|listed| !listed.is_settled || is_provisional(index, listed));
    let mut paths = BTreeSet::from_iter(differing(index, listing));
    paths.extend(in_doubt.map(|listed| &listed.path));
    // A listing finds hard links only among its own entries.
    let linked = listing.entries.iter().filter(|listed| listed.has_several_names);
    let changed = linked.clone().filter(|listed| paths.contains(&listed.path));
    let identities = BTreeSet::from_iter(changed.map(|listed| listed.identity));
    paths.extend(
        linked.filter(|listed| identities.contains(&listed.identity)).map(|listed| &listed.path),
    );
    let mut active = BTreeSet::new();
    for path in paths.into_iter().filter(|path| !is_within_any(path, covered_by_wal)) {
        active.extend(path.ancestors());
    }
    active
}

fn backlog(listing: &Listing, active: &BTreeSet<EntryPath>) -> BTreeMap<EntryPath, Listed> {
    let mut backlog = BTreeMap::new();
    for listed in active.iter().filter_map(|path| listing.get(path)) {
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
