//! Reads a crash-consistent recovery point while the writers are frozen (ADR 0110).
//!
//! Users feel the pause, so it does only the work that needs it:
//!
//! | when | step |
//! |---|---|
//! | before | list all entries, and divide them into a [`WorkingSet`] |
//! | before | **rehearse**: read the active files, which caches them and finds those that have stopped changing |
//! | in the pause | check the stamps of the **watched** idle entries, and make those that have changed active |
//! | in the pause | list the active entries, and read their changes into a local **spool** |
//! | after | check the stamps of the other idle entries; the point is void if one has changed |
//! | after | send the spool, and then any **deferred** files, which must have kept their stamps |
//!
//! A stamp does not tell whether its file changed before the end of the pause or after it. So the
//! entries that are likely to change are watched: all directories, which new names change, and the files
//! that were written last.

use super::comparison::digest_of_stamps;
use super::working_set::WorkingSet;
use crate::index::Index;
use crate::listing::Listing;
use crate::sender::{Deferred, Outgoing};
use crate::{EntryPath, Files, Listed, Pipe};
use jaco_model::Fault;
use jaco_wire::agent::PassKind;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

/// A recovery point before its pause.
#[derive(Debug)]
pub struct PausedPoint {
    set: WorkingSet,
    /// The positions of the watched entries in the full listing, in their order.
    watched: Vec<usize>,
    /// The files that can be read after the pause: a rehearsal has flushed them, and any later write
    /// changes their stamps.
    deferrable: Deferred,
}

/// A recovery point after its pause. It is consistent only if [`SpooledPoint::verify`] says so.
#[derive(Debug)]
pub struct SpooledPoint {
    point: PausedPoint,
    outgoing: Outgoing,
    draft: Index,
}

/// A recovery point whose spool may be sent.
#[derive(Debug)]
pub struct VerifiedPoint(SpooledPoint);

/// The work that a pause would have now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rehearsal {
    /// The size of its spool.
    pub bytes: u64,
    /// True if a whole standby has all that was read, and no entry has changed meanwhile.
    pub is_equal: bool,
}

/// A pipe that only counts its bytes.
#[derive(Default)]
struct Counter(AtomicU64);

impl Pipe for Counter {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        self.0.fetch_add(message.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}

impl PausedPoint {
    pub(super) fn new(index: &Index, listing: Listing, n_watched_files: usize) -> PausedPoint {
        let set = WorkingSet::new(index, listing, &[]);
        let entries = &set.listing.entries;
        let idle = (0..entries.len()).filter(|position| set.is_idle(&entries[*position].path));
        let (mut watched, mut files): (Vec<usize>, Vec<usize>) =
            idle.partition(|position| entries[*position].is_directory());
        files.sort_by_key(|position| Reverse(entries[*position].metadata.mtime_seconds));
        watched.extend(files.into_iter().take(n_watched_files));
        watched.sort_unstable();
        PausedPoint { set, watched, deferrable: Deferred::new() }
    }

    pub(super) fn listing(&self) -> &Listing {
        &self.set.listing
    }

    /// Lists all that may differ from the standby now, unless an entry has changed that is not watched.
    fn list_changes(&mut self, source: &dyn Files) -> Result<Listing, Fault> {
        let watched = self.watched.iter().map(|position| &self.set.listing.entries[*position]);
        let changed = source.changed(&Vec::from_iter(watched))?;
        self.set.activate(BTreeSet::from_iter(changed));
        // Each further round has more active entries, so the loop ends.
        loop {
            let listing = self.set.list_active(source)?;
            let displaced = self.set.displaced(&listing);
            if displaced.is_empty() {
                return Ok(listing);
            }
            self.set.activate(displaced);
        }
    }

    /// Does the work of the pause, and sends nothing. The index gets the stamps that become trusted,
    /// and `learnt` their paths. Without `may_be_equal`, the result is never equal.
    pub(super) fn rehearse(
        &mut self,
        index: &mut Index,
        learnt: &mut BTreeSet<EntryPath>,
        source: &dyn Files,
        defers: bool,
        may_be_equal: bool,
    ) -> Result<Rehearsal, Fault> {
        let listing = self.list_changes(source)?;
        let stamps = digest_of_stamps(&listing);
        let counter = Counter::default();
        let mut draft = self.set.draft(index);
        let former = draft.digest();
        let outgoing = Outgoing::plan(&mut draft, listing, source, &counter)?;
        let none = Deferred::new();
        let deferred = if defers { &self.deferrable } else { &none };
        outgoing.read(&mut draft, PassKind::Live, deferred, source, &counter)?;
        for (listed, read) in outgoing.listing.entries.iter().zip(draft.entries.values()) {
            let stamp = listed.stamp_after_reading();
            if read.origin.stamp != Some(stamp) {
                continue;
            }
            let equal =
                index.entries.get_mut(&listed.path).filter(|entry| entry.blocks == read.blocks);
            if equal.is_none() || listed.may_have_stalled_write {
                self.deferrable.insert(listed.path.clone(), listed.stamp);
            }
            if let Some(entry) = equal
                && entry.origin.stamp.replace(stamp) != Some(stamp)
            {
                learnt.insert(listed.path.clone());
            }
        }
        outgoing.end(&mut draft, &counter)?;
        let is_equal = may_be_equal
            && !defers
            && draft.digest() == former
            && digest_of_stamps(&self.set.list_active(source)?) == stamps
            && source.changed(&Vec::from_iter(self.set.idle()))?.is_empty();
        Ok(Rehearsal { bytes: counter.0.into_inner(), is_equal })
    }

    pub(super) fn read(
        mut self,
        index: &Index,
        source: &dyn Files,
        defers: bool,
        spool: &dyn Pipe,
    ) -> Result<SpooledPoint, Fault> {
        if !defers {
            self.deferrable.clear();
        }
        let listing = self.list_changes(source)?;
        let mut draft = self.set.draft(index);
        let outgoing = Outgoing::plan(&mut draft, listing, source, spool)?;
        outgoing.read(&mut draft, PassKind::Point, &self.deferrable, source, spool)?;
        Ok(SpooledPoint { point: self, outgoing, draft })
    }

    /// Returns the idle entries whose stamps the pause does not check.
    fn unwatched(&self) -> impl Iterator<Item = &Listed> {
        let entries = self.set.listing.entries.iter().enumerate();
        let others = entries.filter(|(position, _)| self.watched.binary_search(position).is_err());
        others.map(|(_, listed)| listed).filter(|listed| self.set.is_idle(&listed.path))
    }
}

impl SpooledPoint {
    /// Returns `None` if an entry that the pause has taken for unchanged has another stamp. The spool
    /// must then be dropped. The standby has seen nothing of it, so no abort is needed.
    pub fn verify(self, source: &dyn Files) -> Result<Option<VerifiedPoint>, Fault> {
        let changed = source.changed(&Vec::from_iter(self.point.unwatched()))?;
        Ok(if changed.is_empty() { Some(VerifiedPoint(self)) } else { None })
    }
}

impl VerifiedPoint {
    /// Sends all that follows the spool, and gives the index the point. Returns the bytes of all files.
    pub(super) fn send_rest(
        self,
        index: &mut Index,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<u64, Fault> {
        let SpooledPoint { point, outgoing, mut draft } = self.0;
        outgoing.read_deferred(&mut draft, &point.deferrable, source, pipe)?;
        // The message that this returns has the digest of the draft alone.
        outgoing.end(&mut draft, pipe)?;
        point.set.commit(index, draft);
        Ok(point.set.listing.data_bytes)
    }
}
