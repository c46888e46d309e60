//! [`WorkingSet`]: the few entries on which a recovery point has to work, among many that rest.
//!
//! A full listing takes longer than writers stay idle, and longer than they should be paused. So it is
//! made beforehand, and divides the entries. Those that may differ from their copies are **active**, and
//! only they are listed again at the point's instant. The others are **idle**: they equal their copies,
//! and are settled, so any later change gives them another stamp. An idle entry that still has its
//! stamp at or after the instant was therefore unchanged at the instant.
//!
//! Standbys and backups both use it, each with its own type of [`Entry`].

use std::collections::BTreeSet;
use std::fmt::Debug;

/// An entry of a listing, as far as a [`WorkingSet`] needs it.
pub trait Entry {
    /// A directory must sort directly before the entries below it.
    type Path: Clone + Debug + Ord;

    fn path(&self) -> &Self::Path;

    /// Returns a path and each directory above it.
    fn ancestors(path: &Self::Path) -> impl Iterator<Item = Self::Path>;

    /// Returns true for `top` itself and for all below it.
    fn is_within(path: &Self::Path, top: &Self::Path) -> bool;

    /// Returns the device and the inode.
    fn identity(&self) -> (u64, u64);

    fn is_directory(&self) -> bool;

    fn has_several_names(&self) -> bool;

    fn mtime_seconds(&self) -> i64;
}

/// A full listing in the order of its paths, divided into active and idle entries.
#[derive(Debug)]
pub struct WorkingSet<E: Entry, L = Vec<E>> {
    pub(crate) listing: L,
    /// With each entry it has the directories above it, and the entry's other names. It may also have
    /// paths that the listing lacks.
    pub(crate) active: BTreeSet<E::Path>,
    /// The entries of these directories are neither active nor idle.
    pub(crate) covered_by_wal: Vec<E::Path>,
}

impl<E: Entry, L: AsRef<[E]>> WorkingSet<E, L> {
    /// `active` must have each entry that is not settled, or that may differ from its copy.
    pub fn new(listing: L, active: BTreeSet<E::Path>, covered_by_wal: Vec<E::Path>) -> Self {
        let mut set = WorkingSet { listing, active: BTreeSet::new(), covered_by_wal };
        set.activate(active);
        set
    }

    pub(crate) fn activate(&mut self, mut paths: BTreeSet<E::Path>) {
        let entries = self.listing.as_ref();
        // A listing finds hard links only among its own entries.
        let listed = paths.iter().filter_map(|path| find(entries, path));
        let linked = listed.filter(|entry| entry.has_several_names() && !entry.is_directory());
        let identities = BTreeSet::from_iter(linked.map(E::identity));
        if !identities.is_empty() {
            let names = entries.iter().filter(|entry| entry.has_several_names());
            let others = names.filter(|entry| identities.contains(&entry.identity()));
            paths.extend(others.map(|entry| entry.path().clone()));
        }
        for path in &paths {
            if !self.is_covered_by_wal(path) {
                self.active.extend(E::ancestors(path));
            }
        }
    }

    pub(crate) fn is_idle(&self, path: &E::Path) -> bool {
        !self.active.contains(path) && !self.is_covered_by_wal(path)
    }

    pub(crate) fn idle(&self) -> impl Iterator<Item = &E> {
        self.listing.as_ref().iter().filter(|entry| self.is_idle(entry.path()))
    }

    /// Returns true if a listing at the point's instant omits this path, and all below it. What remains
    /// are the active entries, and any new ones in their directories.
    pub(crate) fn is_skipped(&self, path: &E::Path) -> bool {
        !self.active.contains(path) && find(self.listing.as_ref(), path).is_some()
    }

    /// Returns the entries that such a listing has skipped, although a directory above them is gone or
    /// is another one.
    ///
    /// Their stamps prove nothing: a directory that is renamed away and back changes none of them.
    pub(crate) fn displaced(&self, present: &L) -> BTreeSet<E::Path> {
        let entries = self.listing.as_ref();
        let mut displaced = BTreeSet::new();
        let active = self.active.iter().filter_map(|path| find(entries, path));
        for directory in active.filter(|entry| entry.is_directory()) {
            let is_same = find(present.as_ref(), directory.path()).is_some_and(|entry| {
                entry.identity() == directory.identity() && entry.is_directory()
            });
            if !is_same {
                let below = within(entries, directory.path()).map(E::path);
                displaced.extend(below.filter(|path| !self.active.contains(path)).cloned());
            }
        }
        displaced
    }

    fn is_covered_by_wal(&self, path: &E::Path) -> bool {
        self.covered_by_wal.iter().any(|directory| E::is_within(path, directory))
    }
}

pub(crate) fn find<'a, E: Entry>(entries: &'a [E], path: &E::Path) -> Option<&'a E> {
    let position = entries.binary_search_by(|entry| entry.path().cmp(path)).ok()?;
    Some(&entries[position])
}

/// Returns an entry and all below it.
fn within<'a, E: Entry>(entries: &'a [E], top: &'a E::Path) -> impl Iterator<Item = &'a E> {
    let first = entries.partition_point(|entry| entry.path() < top);
    entries[first..].iter().take_while(|entry| E::is_within(entry.path(), top))
}
