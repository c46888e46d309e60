//! Reads the [`Catalog`] of a repository, and checks its data on request.

mod trees;

use crate::daemon::Daemon;
use crate::damage::{self, Survey};
use crate::repository::{Description, Opened, Snapshots, describe};
use jaco_model::Fault;
use jaco_model::catalog::{Catalog, Notes};
use jaco_wire::agent::Repository;
use rustic_core::Id;
use std::collections::BTreeSet;
use std::time::Duration;
use trees::Trees;

/// Returns the backups, with the damage that is noted.
pub(crate) fn list(daemon: &Daemon, repository: &Repository) -> Result<Catalog, Fault> {
    let Some(target) = Opened::open(daemon, repository)? else { return Ok(Catalog::default()) };
    let noted = damage::noted(&target.backend.files)?;
    if noted.is_empty() {
        return read(&target, None);
    }
    let mut survey = Survey::of(&target)?;
    for pack in &noted {
        survey.condemn(pack);
    }
    read(&target, Some(&survey.losses()))
}

/// Reads every pack in use, notes the damage, and returns the backups. It repairs nothing, so it
/// may run beside a backup.
pub(crate) fn check(daemon: &Daemon, repository: &Repository) -> Result<Catalog, Fault> {
    let Some(target) = Opened::open(daemon, repository)? else { return Ok(Catalog::default()) };
    let files = &target.backend.files;
    let noted = damage::noted(files)?;
    let mut survey = Survey::of(&target)?;
    survey.read(&target, &survey.in_use.clone(), Duration::MAX)?;
    let mut losses = survey.losses();
    let catalog = read(&target, Some(&losses))?;
    if repository.is_owned {
        if losses.is_empty() && catalog.damaged().next().is_some() {
            // A lost index has no name.
            losses.insert(Id::default());
        }
        damage::note(files, losses.difference(&noted));
        damage::withdraw(files, noted.intersection(&survey.in_use));
    }
    Ok(catalog)
}

/// Describes all snapshots. With `losses`, the files that the index uses although they are lost or
/// damaged, it also finds out which backups lack data.
pub(crate) fn read(target: &Opened, losses: Option<&BTreeSet<Id>>) -> Result<Catalog, Fault> {
    let Snapshots { readable, unreadable } = target.snapshots()?;
    let damaged_files = losses.map_or(0, BTreeSet::len);
    let mut catalog = Catalog { unreadable, damaged_files, ..Catalog::default() };
    let mut trees = None;
    for snapshot in &readable {
        let description = Description::of(snapshot);
        let mut backup = describe(snapshot);
        if let Some(wal) = description.as_ref().and_then(|description| description.wal.as_ref()) {
            wal.note(&backup, &mut catalog);
        }
        let mut notes = Notes {
            is_foreign: description.is_none(),
            is_frequent: description.as_ref().is_some_and(Description::is_frequent),
            clock_offset_ms: description.as_ref().map_or(0, |own| own.clock_offset_ms),
            history: description.and_then(|description| description.history),
            is_damaged: false,
        };
        if notes.is_foreign || losses.is_some() {
            let trees = trees.get_or_insert_with(|| Trees::of(target, losses));
            let measure = trees.measure(snapshot.tree);
            notes.is_damaged = !measure.is_whole;
            backup.is_verified &= measure.is_whole;
            if notes.is_foreign {
                match trees.contents(snapshot) {
                    Some(contents) => backup.contents = contents,
                    // It would otherwise pass for a snapshot of other files.
                    None => catalog.unreadable.push(backup.id.clone()),
                }
                backup.size = measure.size;
            }
        }
        catalog.insert(backup, notes);
    }
    // A file that the target has failed to send is not damaged.
    target.backend.failure.check()?;
    Ok(catalog)
}
