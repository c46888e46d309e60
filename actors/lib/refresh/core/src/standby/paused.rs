//! Reads a crash-consistent recovery point while the writers are frozen (ADR 0110).
//!
//! [`ShortPause`] finds the entries that the pause has to read. This module adds the steps of a refresh:
//!
//! | when | step |
//! |---|---|
//! | before | **rehearse**: read the active files, which caches them and finds those that have stopped changing |
//! | in the pause | read the changes of the active entries into a local **spool** |
//! | after | unless the pause is void, send the spool, and then any **deferred** files, which must have kept their stamps |

use super::comparison::digest_of_stamps;
use crate::index::Index;
use crate::listing::Listing;
use crate::sender::{Deferred, Outgoing};
use crate::{EntryPath, Files, Listed, Pipe, ShortPause, WorkingSet};
use jaco_model::Fault;
use jaco_wire::agent::PassKind;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

/// A recovery point before its pause.
#[derive(Debug)]
pub struct PausedPoint {
    pause: ShortPause<Listed, Listing>,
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
        let pause = ShortPause::new(WorkingSet::of_index(index, listing, &[]), n_watched_files);
        PausedPoint { pause, deferrable: Deferred::new() }
    }

    pub(super) fn listing(&self) -> &Listing {
        &self.pause.set.listing
    }

    fn list_changes(&mut self, source: &dyn Files) -> Result<Listing, Fault> {
        self.pause.list_changes(
            |watched| source.changed(watched),
            |is_skipped| Listing::except(source, is_skipped),
        )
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
        let mut draft = self.pause.set.draft(index);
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
            && digest_of_stamps(&self.pause.set.list_active(source)?) == stamps
            && source.changed(&Vec::from_iter(self.pause.set.idle()))?.is_empty();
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
        let mut draft = self.pause.set.draft(index);
        let outgoing = Outgoing::plan(&mut draft, listing, source, spool)?;
        outgoing.read(&mut draft, PassKind::Point, &self.deferrable, source, spool)?;
        Ok(SpooledPoint { point: self, outgoing, draft })
    }
}

impl SpooledPoint {
    /// Returns `None` if an entry that the pause has taken for unchanged has another stamp. The spool
    /// must then be dropped. The standby has seen nothing of it, so no abort is needed.
    pub fn verify(self, source: &dyn Files) -> Result<Option<VerifiedPoint>, Fault> {
        let changed = source.changed(&self.point.pause.unwatched())?;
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
        point.pause.set.commit(index, draft);
        Ok(point.pause.set.listing.data_bytes)
    }
}
