//! Makes the index name only packs that are sound, so that a backup stores lost blobs again.

use crate::backend::has_hash;
use crate::repository::Writable;
use jaco_model::Fault;
use rustic_core::repofile::IndexFile;
use rustic_core::{FileType, Id, ReadBackend, RepairIndexOptions};
use std::collections::{BTreeMap, BTreeSet};

/// The index, compared with the packs.
struct Survey {
    /// The packs that are indexed with their size, and not known to be damaged.
    indexed: BTreeSet<Id>,
    /// The packs in use that are missing, damaged or have another size.
    lost: BTreeSet<Id>,
    unreadable_indexes: BTreeSet<Id>,
}

/// Repairs the index if it uses lost or `damaged` packs, or is damaged itself. Returns the number
/// of such files. A pack that an earlier repair or a failed upload has left behind is no loss.
pub(super) fn if_needed(target: &Writable, damaged: &BTreeSet<Id>) -> Result<usize, Fault> {
    let survey = survey(target, damaged)?;
    let count = survey.lost.len() + survey.unreadable_indexes.len();
    if count > 0 {
        rebuild(target, survey).map_err(|fault| {
            let hint = "the repository has lost files, and its repair must write and delete; \
                        `restic rebuild-index` does the same";
            fault.with("hint", hint)
        })?;
    }
    Ok(count)
}

/// Repairs the index in any case, which also adds the sound packs that it lacks.
pub(super) fn anyway(target: &Writable) -> Result<(), Fault> {
    rebuild(target, survey(target, &BTreeSet::new())?)
}

/// Reads a pack, and returns true if it has its hash.
pub(super) fn is_sound(target: &Writable, pack: &Id) -> Result<bool, Fault> {
    let bytes = target.backend.files.read(FileType::Pack, pack, None)?;
    Ok(bytes.is_some_and(|it| has_hash(&it, pack)))
}

fn survey(target: &Writable, damaged: &BTreeSet<Id>) -> Result<Survey, Fault> {
    let sizes = target.checked(target.backend.list_with_size(FileType::Pack))?;
    let sizes: BTreeMap<_, _> = sizes.into_iter().collect();
    let ids = target.checked(target.backend.list(FileType::Index))?;
    let mut survey = Survey {
        indexed: BTreeSet::new(),
        lost: BTreeSet::new(),
        unreadable_indexes: ids.iter().copied().collect(),
    };
    let ids = ids.into_iter().map(Into::into).collect();
    let files = target.checked(target.repository.stream_files_list::<IndexFile>(ids))?;
    for (id, file) in files.flatten() {
        survey.unreadable_indexes.remove(&*id);
        for (packs, is_in_use) in [(file.packs, true), (file.packs_to_delete, false)] {
            for pack in packs {
                if sizes.get(&*pack.id) == Some(&pack.pack_size()) && !damaged.contains(&*pack.id) {
                    survey.indexed.insert(*pack.id);
                } else if is_in_use {
                    survey.lost.insert(*pack.id);
                }
            }
        }
    }
    // An index that the target has failed to send is not damaged.
    target.backend.failure.check().map(|()| survey)
}

fn rebuild(target: &Writable, survey: Survey) -> Result<(), Fault> {
    let mut unsound = BTreeSet::new();
    // rustic would index any pack whose header it can read, also that of a failed upload.
    for pack in target.checked(target.backend.list(FileType::Pack))? {
        if !survey.indexed.contains(&pack) && !is_sound(target, &pack)? {
            unsound.insert(pack);
        }
    }
    target.backend.hide(unsound.into_iter().chain(survey.unreadable_indexes.iter().copied()));
    target.checked(target.repository.repair_index(&RepairIndexOptions::default(), false))?;
    let mut indexes = survey.unreadable_indexes.iter();
    indexes.try_for_each(|id| target.backend.files.remove(FileType::Index, id))
}
