//! Makes the index name only packs that are sound, so that a backup stores lost blobs again,
//! and makes it name the packs of a failed backup, so that the next one does not.

use crate::damage::{self, Survey, is_sound};
use crate::repository::Opened;
use jaco_kit::Stopwatch;
use jaco_model::{Fault, Millis};
use rustic_core::{FileType, Id, ReadBackend, RepairIndexOptions};
use std::collections::BTreeSet;
use std::time::Duration;

/// Like [`if_needed`], and also adds the packs that an earlier attempt has stored without an index.
pub(super) fn before_backup(
    target: &Opened,
    suspects: &BTreeSet<Id>,
    search_limit: Millis,
) -> Result<BTreeSet<Id>, Fault> {
    let survey = Survey::of(target)?;
    let unindexed = survey.unindexed.clone();
    let losses = mend(target, survey, suspects, search_limit)?;
    // A repair has added them.
    if losses.is_empty() {
        add_to_index(target, &unindexed, search_limit)?;
    }
    Ok(losses)
}

/// Writes an index of those `packs` that are found sound within `limit`.
fn add_to_index(target: &Opened, packs: &BTreeSet<Id>, limit: Millis) -> Result<(), Fault> {
    let stopwatch = Stopwatch::start();
    let mut sound = BTreeSet::new();
    for pack in packs {
        if stopwatch.elapsed() >= limit.std() {
            break;
        }
        // No backup needs such a pack. If the target is away, the next request fails too.
        let Ok(has_hash) = is_sound(target, pack) else { break };
        if has_hash {
            sound.insert(*pack);
        }
    }
    if sound.is_empty() {
        return Ok(());
    }
    // A repair that sees no index replaces none, and so needs no right to delete.
    let repair = || target.repository.repair_index(&RepairIndexOptions::default(), false);
    target.checked(target.backend.listing_only(sound, repair))
}

/// Reads the `suspects`, and repairs the index if it uses lost or damaged packs, or is damaged
/// itself. Returns such files. A pack that an earlier repair or a failed upload has left behind is
/// no loss.
pub(super) fn if_needed(
    target: &Opened,
    suspects: &BTreeSet<Id>,
    search_limit: Millis,
) -> Result<BTreeSet<Id>, Fault> {
    mend(target, Survey::of(target)?, suspects, search_limit)
}

fn mend(
    target: &Opened,
    mut survey: Survey,
    suspects: &BTreeSet<Id>,
    search_limit: Millis,
) -> Result<BTreeSet<Id>, Fault> {
    survey.read(target, suspects, Duration::MAX)?;
    if survey.losses().is_empty() {
        return Ok(BTreeSet::new());
    }
    // Storage seldom damages only one file, and a reader stops at the first.
    let others = &survey.in_use - suspects;
    survey.read(target, &others, search_limit.std())?;
    let losses = survey.losses();
    damage::note(&target.backend.files, &losses);
    rebuild(target, &survey).map_err(|fault| {
        let hint = "the repository has lost files, and its repair must write and delete; or delete \
                    the files that its directory jaco-damage names, and run `restic rebuild-index`";
        fault.with("hint", hint)
    })?;
    Ok(losses)
}

/// Repairs the index in any case, which also adds the sound packs that it lacks.
pub(super) fn anyway(target: &Opened) -> Result<(), Fault> {
    rebuild(target, &Survey::of(target)?)
}

fn rebuild(target: &Opened, survey: &Survey) -> Result<(), Fault> {
    let mut unsound = BTreeSet::new();
    // rustic would index any pack whose header it can read, also that of a failed upload.
    for pack in target.checked(target.backend.list(FileType::Pack))? {
        let is_indexed = survey.in_use.contains(&pack) || survey.marked.contains(&pack);
        if !is_indexed && !is_sound(target, &pack)? {
            unsound.insert(pack);
        }
    }
    target.backend.hide(unsound.into_iter().chain(survey.unreadable_indexes.iter().copied()));
    target.checked(target.repository.repair_index(&RepairIndexOptions::default(), false))?;
    for index in &survey.unreadable_indexes {
        target.backend.files.remove(FileType::Index, index)?;
    }
    Ok(())
}
