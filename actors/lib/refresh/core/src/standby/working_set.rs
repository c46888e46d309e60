//! [`WorkingSet`]: the few entries on which a recovery point has to work, among many that rest.
//!
//! A full listing takes longer than writers stay idle, and longer than they should be paused. So it is
//! made beforehand, and divides the entries. Those that may differ from the standby are **active**, and
//! only they are listed again at the point's instant. The others are **idle**: they equal their copies,
//! and are settled, so any later change gives them another stamp. An idle entry that still has its
//! stamp at or after the instant was therefore unchanged at the instant.

use super::comparison::{differing, is_provisional, is_within_any};
use crate::index::Index;
use crate::listing::Listing;
use crate::{EntryPath, Files, Kind, Listed};
use jaco_model::Fault;
use std::collections::BTreeSet;

/// A full listing, divided into active and idle entries.
#[derive(Debug)]
pub(super) struct WorkingSet {
    pub(super) listing: Listing,
    /// With each entry it has the directories above it, and the entry's other names. It also has the
    /// paths that only the standby has.
    pub(super) active: BTreeSet<EntryPath>,
    /// The entries of these directories are neither active nor idle.
    covered_by_wal: Vec<EntryPath>,
}

impl WorkingSet {
    pub(super) fn new(index: &Index, listing: Listing, covered_by_wal: &[EntryPath]) -> WorkingSet {
        let mut paths = BTreeSet::from_iter(differing(index, &listing).cloned());
        for listed in &listing.entries {
            if !listed.is_settled || is_provisional(index, listed) {
                paths.insert(listed.path.clone());
            }
        }
        let covered_by_wal = covered_by_wal.to_vec();
        let mut set = WorkingSet { listing, active: BTreeSet::new(), covered_by_wal };
        set.activate(paths);
        set
    }

    pub(super) fn activate(&mut self, mut paths: BTreeSet<EntryPath>) {
        // A listing finds hard links only among its own entries.
        let listed = paths.iter().filter_map(|path| self.listing.get(path));
        let linked = listed.filter(|listed| listed.has_several_names && !listed.is_directory());
        let identities = BTreeSet::from_iter(linked.map(|listed| listed.identity));
        if !identities.is_empty() {
            let names = self.listing.entries.iter().filter(|listed| listed.has_several_names);
            let others = names.filter(|listed| identities.contains(&listed.identity));
            paths.extend(others.map(|listed| listed.path.clone()));
        }
        for path in paths.iter().filter(|path| !is_within_any(path, &self.covered_by_wal)) {
            self.active.extend(path.ancestors());
        }
    }

    pub(super) fn is_files_only(&self) -> bool {
        !self.covered_by_wal.is_empty()
    }

    pub(super) fn is_idle(&self, path: &EntryPath) -> bool {
        !self.active.contains(path) && !is_within_any(path, &self.covered_by_wal)
    }

    pub(super) fn idle(&self) -> impl Iterator<Item = &Listed> {
        self.listing.entries.iter().filter(|listed| self.is_idle(&listed.path))
    }

    /// Lists the active entries as they are now, and any new ones in their directories.
    pub(super) fn list_active(&self, source: &dyn Files) -> Result<Listing, Fault> {
        let is_skipped =
            |path: &EntryPath| !self.active.contains(path) && self.listing.get(path).is_some();
        Listing::collect(|visit| source.list_except(&is_skipped, visit))
    }

    /// Returns the entries that a result of [`WorkingSet::list_active`] has skipped, although a
    /// directory above them is gone or is another one.
    ///
    /// Their stamps prove nothing: a directory that is renamed away and back changes none of them.
    pub(super) fn displaced(&self, present: &Listing) -> BTreeSet<EntryPath> {
        let mut displaced = BTreeSet::new();
        let active = self.active.iter().filter_map(|path| self.listing.get(path));
        for directory in active.filter(|listed| listed.is_directory()) {
            let is_same = present.get(&directory.path).is_some_and(|listed| {
                listed.identity == directory.identity && listed.kind == Kind::Directory
            });
            if !is_same {
                let below = self.listing.within(&directory.path).map(|listed| &listed.path);
                displaced.extend(below.filter(|path| !self.active.contains(path)).cloned());
            }
        }
        displaced
    }

    /// Returns a duplicate of the active entries of the index. A recovery point changes only that, so
    /// one that fails leaves the index as it was.
    pub(super) fn draft(&self, index: &Index) -> Index {
        let mut draft = Index::new(index.key, index.parts.clone());
        draft.copy_from(index, &self.active);
        draft
    }

    /// Puts the draft of a recovery point that has been sent into the index.
    pub(super) fn commit(&self, index: &mut Index, draft: Index) {
        for path in &self.active {
            index.entries.remove(path);
        }
        index.entries.extend(draft.entries);
    }
}
