//! The [`WorkingSet`] of a standby's source, and the draft of the index on which its recovery point works.

use super::comparison::{differing, is_provisional};
use crate::index::Index;
use crate::listing::Listing;
use crate::working_set::WorkingSet;
use crate::{EntryPath, Files, Listed};
use jaco_model::Fault;
use std::collections::BTreeSet;

impl WorkingSet<Listed, Listing> {
    /// Makes the entries active that may differ from the standby, and the paths that only it has.
    pub(super) fn of_index(index: &Index, listing: Listing, covered_by_wal: &[EntryPath]) -> Self {
        let mut paths = BTreeSet::from_iter(differing(index, &listing).cloned());
        for listed in &listing.entries {
            if !listed.is_settled || is_provisional(index, listed) {
                paths.insert(listed.path.clone());
            }
        }
        WorkingSet::new(listing, paths, covered_by_wal.to_vec())
    }

    pub(super) fn is_files_only(&self) -> bool {
        !self.covered_by_wal.is_empty()
    }

    /// Lists the active entries as they are now, and any new ones in their directories.
    pub(super) fn list_active(&self, source: &dyn Files) -> Result<Listing, Fault> {
        Listing::except(source, &|path| self.is_skipped(path))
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
