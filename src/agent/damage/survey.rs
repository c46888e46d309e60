//! [`Survey`]: compares the index of a repository with its packs. It changes nothing.

use crate::backend::has_hash;
use crate::repository::Opened;
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use rustic_core::repofile::IndexFile;
use rustic_core::{FileType, Id, ReadBackend};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The files of a repository, by what is known about them.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The packs in use that have their size, and are not known to be damaged.
    pub(crate) in_use: BTreeSet<Id>,
    /// The packs that a prune has marked for deletion or recovery, and that have their size.
    pub(crate) marked: BTreeSet<Id>,
    /// The packs in use that are missing, damaged or have another size.
    pub(crate) lost: BTreeSet<Id>,
    /// The packs that no readable index names.
    pub(crate) unindexed: BTreeSet<Id>,
    pub(crate) unreadable_indexes: BTreeSet<Id>,
}

impl Survey {
    /// Reads the index before it lists the packs. A backup writes in the opposite order, so one that
    /// runs meanwhile looks like no loss.
    pub(crate) fn of(target: &Opened) -> Result<Survey, Fault> {
        let ids = target.checked(target.backend.read_ahead(FileType::Index))?;
        let mut survey = Survey::default();
        survey.unreadable_indexes.extend(&ids);
        let ids = ids.into_iter().map(Into::into).collect();
        let files = target.checked(target.repository.stream_files_list::<IndexFile>(ids))?;
        let mut in_use = Vec::new();
        let mut marked = Vec::new();
        for (id, file) in files.flatten() {
            survey.unreadable_indexes.remove(&*id);
            in_use.extend(file.packs.iter().map(|pack| (*pack.id, pack.pack_size())));
            let set_aside = file.packs_to_delete.iter().chain(&file.packs_to_recover);
            marked.extend(set_aside.map(|pack| (*pack.id, pack.pack_size())));
        }
        // This also fails if the target has failed to send an index, which is then not damaged.
        let sizes = target.checked(target.backend.list_with_size(FileType::Pack))?;
        let sizes = BTreeMap::from_iter(sizes);
        survey.unindexed.extend(sizes.keys());
        for (pack, _) in in_use.iter().chain(&marked) {
            survey.unindexed.remove(pack);
        }
        for (pack, size) in in_use {
            if sizes.get(&pack) == Some(&size) {
                survey.in_use.insert(pack);
            } else {
                survey.lost.insert(pack);
            }
        }
        marked.retain(|(pack, size)| sizes.get(pack) == Some(size));
        survey.marked.extend(marked.iter().map(|(pack, _)| pack));
        if !survey.unreadable_indexes.is_empty() {
            // A prune may have replaced them.
            let present = target.checked(target.backend.list(FileType::Index))?;
            survey.unreadable_indexes.retain(|id| present.contains(id));
        }
        Ok(survey)
    }

    /// Reads those of `packs` that are in use, until `limit` has passed.
    pub(crate) fn read(
        &mut self,
        target: &Opened,
        packs: &BTreeSet<Id>,
        limit: Duration,
    ) -> Result<(), Fault> {
        let stopwatch = Stopwatch::start();
        for pack in &(packs & &self.in_use) {
            if stopwatch.elapsed() >= limit {
                break;
            }
            if !is_sound(target, pack)? {
                self.condemn(pack);
            }
        }
        Ok(())
    }

    /// Counts a pack as lost if it is in use.
    pub(crate) fn condemn(&mut self, pack: &Id) {
        self.lost.extend(self.in_use.take(pack));
    }

    /// Returns the lost packs and the unreadable indexes.
    pub(crate) fn losses(&self) -> BTreeSet<Id> {
        &self.lost | &self.unreadable_indexes
    }
}

/// Reads a pack, and returns true if it has its hash.
pub(crate) fn is_sound(target: &Opened, pack: &Id) -> Result<bool, Fault> {
    let bytes = target.backend.files.read(FileType::Pack, pack, None)?;
    Ok(bytes.is_some_and(|bytes| has_hash(&bytes, pack)))
}
