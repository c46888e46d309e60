//! Has files read once more after a stalled direct write would have landed (ADR 0093).
//!
//! Such a write sets the stamp when it begins, and on ext4 and XFS a reader cannot wait for its end. The
//! stamp can thus become trusted with the old bytes.

use crate::EntryPath;
use crate::index::Index;
use crate::listing::Listing;
use std::collections::BTreeSet;

/// The files whose trusted stamps may hide a write.
#[derive(Debug, Default)]
pub(super) struct StalledWrites {
    /// A write could still land in these at the last listing.
    awaited: BTreeSet<EntryPath>,
    /// The next point reads these.
    pub(super) due: BTreeSet<EntryPath>,
}

impl StalledWrites {
    /// Drops the stamp of each file whose wait has ended since the last listing.
    pub(super) fn review(&mut self, listing: &Listing, index: &mut Index) {
        let recent = listing.entries.iter().filter(|listed| listed.may_have_stalled_write);
        let awaited = BTreeSet::from_iter(recent.map(|listed| listed.path.clone()));
        for path in self.awaited.difference(&awaited) {
            if let Some(entry) = index.entries.get_mut(path) {
                entry.origin.stamp = None;
                self.due.insert(path.clone());
            }
        }
        self.awaited = awaited;
    }
}
