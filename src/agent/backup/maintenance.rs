//! Forgets, prunes and checks after a backup. A fault here leaves the backup a success.

use super::repair;
use crate::daemon::Daemon;
use crate::repository::Opened;
use crate::{catalog, damage};
use jaco_model::catalog::{Catalog, Policy};
use jaco_model::command::Maintenance;
use jaco_model::entity::{Backup, Contents, ForgottenBackup};
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_wire::agent::{BackUpTask, MaintenanceLevel, Request};
use rustic_core::repofile::Chunker;
use rustic_core::{CheckOptions, FileType, Id, PruneOptions, ReadBackend};
use std::collections::BTreeSet;

const WEEK_MS: u64 = 7 * 86_400_000;

/// Each pack is read back once in this many weeks.
const WEEKS_PER_ROUND: u64 = 10;

/// The lost and damaged files that a backup has met. None of them is in the index any more.
pub(super) struct Damage {
    /// Those that were noted before it began.
    pub(super) noted: BTreeSet<Id>,
    pub(super) found: BTreeSet<Id>,
}

/// Maintains the repository after `backup`. Returns that as not verified if it turns out to lack
/// data.
pub(super) fn run(
    daemon: &Daemon,
    target: &Opened,
    task: &BackUpTask,
    mut backup: Backup,
    damage: &Damage,
) -> (Backup, Maintenance) {
    let mut maintainer = Maintainer { daemon, target, task, forgotten: Vec::new() };
    let fault = maintainer.maintain(backup.time, damage).err();
    if task.is_check_due
        && fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::BackupInvalid)
    {
        let inspected = catalog::read(target, Some(&BTreeSet::new()));
        backup.is_verified = inspected.is_ok_and(|all| !all.notes_of(&backup).is_damaged);
    }
    let is_checked = task.is_check_due && fault.is_none();
    (backup, Maintenance { shrank_from: None, is_checked, fault, forgotten: maintainer.forgotten })
}

/// Maintains the repository after a frequent backup, which has no say about the other backups.
pub(super) fn after_frequent(
    target: &Opened,
    level: MaintenanceLevel,
    now: WallMs,
    damage: &Damage,
) -> Result<(), Fault> {
    if level == MaintenanceLevel::None {
        return Ok(());
    }
    let mut catalog = inspect(target, damage)?;
    thin(target, &mut catalog, |all| all.expired_frequent(now))?;
    let pruned = if level == MaintenanceLevel::Prune { prune(target) } else { Ok(()) };
    ensure_whole(&catalog).and(pruned)
}

/// Returns the catalog, and withdraws the notes of damage that no backup suffers from. Fails if the
/// backup has found new damage.
fn inspect(target: &Opened, Damage { noted, found }: &Damage) -> Result<Catalog, Fault> {
    if noted.is_empty() && found.is_empty() {
        return catalog::read(target, None);
    }
    let catalog = catalog::read(target, Some(&BTreeSet::new()))?;
    if catalog.damaged().next().is_none() {
        damage::withdraw(&target.backend.files, noted.union(found));
    }
    // Damage that was noted has been reported. If it is mended, that is the end of it.
    if noted.is_empty() {
        ensure_none_lost(found.len())?;
    }
    Ok(catalog)
}

/// Forgets the frequent backups that have expired. There are too many of them to report each.
fn thin(
    target: &Opened,
    catalog: &mut Catalog,
    find_expired: impl Fn(&Catalog) -> Vec<&Backup>,
) -> Result<(), Fault> {
    let expired = BTreeSet::from_iter(find_expired(catalog).iter().map(|backup| backup.id.clone()));
    for id in &expired {
        remove_snapshot(target, id)?;
    }
    catalog.backups.retain(|backup| !expired.contains(&backup.id));
    Ok(())
}

pub(super) fn remove_snapshot(target: &Opened, id: &str) -> Result<(), Fault> {
    let file = id.parse().expect("it was formatted from an id");
    target.backend.files.remove(FileType::Snapshot, &file)
}

struct Maintainer<'a> {
    daemon: &'a Daemon,
    target: &'a Opened,
    task: &'a BackUpTask,
    forgotten: Vec<ForgottenBackup>,
}

impl Maintainer<'_> {
    fn maintain(&mut self, now: WallMs, damage: &Damage) -> Result<(), Fault> {
        let mut catalog = inspect(self.target, damage)?;
        if let Some(keep) = self.task.keep {
            let policy = Policy::new(keep, &self.task.timezone)?
                .keeping_dumps_of(unsaved_members(&self.task.contents));
            self.forget(&mut catalog, &policy, now)?;
            if !self.task.has_frequent {
                thin(self.target, &mut catalog, |all| all.expired_without_every(now))?;
            }
        }
        let checked = if self.task.is_check_due { self.prune_and_check() } else { Ok(()) };
        ensure_whole(&catalog).and(checked)
    }

    /// Removes backups one by one, so that a failure leaves none unreported.
    fn forget(&mut self, catalog: &mut Catalog, policy: &Policy, now: WallMs) -> Result<(), Fault> {
        let verdicts = policy.judge(catalog, now);
        let expired = verdicts.iter().filter(|verdict| verdict.reasons.is_empty());
        for Backup { id, time, .. } in expired.map(|verdict| verdict.backup) {
            remove_snapshot(self.target, id)?;
            let forgotten = ForgottenBackup { id: id.clone(), time: *time };
            self.forgotten.push(forgotten.clone());
            self.daemon.call(&Request::Forgot(forgotten), &[])?;
        }
        catalog.backups.retain(|backup| self.forgotten.iter().all(|gone| gone.id != backup.id));
        Ok(())
    }

    fn prune_and_check(&self) -> Result<(), Fault> {
        let pruned = if self.task.keep.is_some() { prune(self.target) } else { Ok(()) };
        // The check may mend what has made the prune fail.
        let checked = self.read_tenth().and_then(|()| check(self.target));
        checked.and(pruned)
    }

    /// Reads back the packs of this week, and removes damaged ones from the index.
    fn read_tenth(&self) -> Result<(), Fault> {
        let target = self.target;
        let week = self.task.now.0 / WEEK_MS % WEEKS_PER_ROUND;
        let mut packs = BTreeSet::from_iter(target.checked(target.backend.list(FileType::Pack))?);
        packs.retain(|pack| u64::from(pack.as_u32()) % WEEKS_PER_ROUND == week);
        packs.append(&mut target.backend.take_damaged());
        ensure_none_lost(repair::if_needed(target, &packs, self.task.search_limit)?.len())
    }
}

fn unsaved_members(contents: &Contents) -> Vec<ServiceName> {
    let is_unsaved = |member: &&ServiceName| {
        !contents.has_files_of(member) && contents.dump_of(member).is_none()
    };
    contents.members.keys().filter(is_unsaved).cloned().collect()
}

/// Marks unused packs, and deletes those that were marked 23 h ago. A restore that has begun before
/// can still read them.
fn prune(target: &Opened) -> Result<(), Fault> {
    prune_with(target, &PruneOptions::default())
}

pub(super) fn prune_with(target: &Opened, options: &PruneOptions) -> Result<(), Fault> {
    let repository = target.tuned(Chunker::FixedSize)?;
    let plan = target.checked(repository.prune_plan(options))?;
    target.checked(repository.prune(options, plan))
}

/// Checks that the index has each tree and blob of each snapshot.
fn check(target: &Opened) -> Result<(), Fault> {
    if passes_check(target)? {
        return Ok(());
    }
    repair::anyway(target)?;
    if passes_check(target)? {
        return Ok(());
    }
    // The file that had the data is unknown, but any note makes a list name the backups.
    damage::note(&target.backend.files, [&Id::default()]);
    Err(incomplete("the repository lacks data of older backups"))
}

fn passes_check(target: &Opened) -> Result<bool, Fault> {
    let results = target.checked(target.repository.check(CheckOptions::default()))?;
    Ok(results.is_ok().is_ok())
}

fn ensure_none_lost(files: usize) -> Result<(), Fault> {
    if files == 0 {
        return Ok(());
    }
    Err(incomplete(&format!(
        "the target has lost or damaged {files} of the repository's files, so backups may lack data"
    )))
}

fn ensure_whole(catalog: &Catalog) -> Result<(), Fault> {
    match catalog.damage() {
        Some(cause) => Err(incomplete(&cause)),
        None => Ok(()),
    }
}

fn incomplete(message: &str) -> Fault {
    let hint = "check the target's storage; a new backup stores again what the volumes still have, \
                `jaco volume backups` shows the damaged ones, and `restic forget` removes them";
    Fault::new(ErrorCode::BackupInvalid, message).with("hint", hint)
}
