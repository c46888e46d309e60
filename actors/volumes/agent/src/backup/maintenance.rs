//! Forgets, prunes and checks after a backup. A fault here leaves the backup a success.

use super::repair;
use crate::repository::{Writable, describe};
use crate::retention;
use jaco_agent_protocol::BackUpTask;
use jaco_model::entity::Backup;
use jaco_model::spec::Retention;
use jaco_model::{ErrorCode, Fault, WallMs};
use jiff::tz::TimeZoneDatabase;
use rustic_core::repofile::{Chunker, SnapshotFile};
use rustic_core::{CheckOptions, FileType, PruneOptions, ReadBackend};
use std::collections::BTreeSet;

const WEEK_MS: u64 = 7 * 86_400_000;

/// Each pack is read back once in this many weeks.
const WEEKS_PER_ROUND: u64 = 10;

/// Returns the size of the preceding backup if `new` has less than half of it.
pub(super) fn shrank_from(earlier: &[SnapshotFile], new: &Backup) -> Option<u64> {
    // One from a clock that was ahead would stay the last for good.
    let before = earlier.iter().map(describe).rfind(|it| it.time <= new.time);
    let before = before.or_else(|| earlier.last().map(describe))?;
    Some(before.size).filter(|before| new.size.saturating_mul(2) < *before)
}

/// `earlier` has JACO's own snapshots before `new`, oldest first.
pub(super) fn maintain(
    target: &Writable,
    task: &BackUpTask,
    earlier: &[SnapshotFile],
    new: &SnapshotFile,
    lost_files: usize,
) -> Result<(), Fault> {
    ensure_none_lost(lost_files)?;
    task.keep.map_or(Ok(()), |keep| forget(target, earlier, new, &keep, &task.timezone))?;
    if !task.is_check_due {
        return Ok(());
    }
    let pruned = if task.keep.is_some() { prune(target) } else { Ok(()) };
    // The check may mend what has made the prune fail.
    read_tenth(target, task.now).and_then(|()| check(target)).and(pruned)
}

fn forget(
    target: &Writable,
    earlier: &[SnapshotFile],
    new: &SnapshotFile,
    keep: &Retention,
    zone: &str,
) -> Result<(), Fault> {
    let zone = TimeZoneDatabase::bundled().get(zone).map_err(|_| {
        Fault::new(ErrorCode::ValidationFailed, format!("the time zone {zone:?} is unknown"))
    })?;
    // Backups with later times are from a wrong clock, then or now. They stay, and displace none.
    let past = earlier.iter().filter(|it| it.time <= new.time).chain([new]);
    let (times, ids): (Vec<_>, Vec<_>) = past.map(|it| (describe(it).time, it.id)).unzip();
    let decided = ids.into_iter().zip(retention::kept(&times, keep, &zone));
    let forgotten = decided.filter(|(_, is_kept)| !is_kept).map(|(id, _)| id);
    target.checked(target.repository.delete_snapshots(&forgotten.collect::<Vec<_>>()))
}

/// Marks unused packs, and deletes those that were marked 23 h ago. A restore that has begun before
/// can still read them.
fn prune(target: &Writable) -> Result<(), Fault> {
    let (repository, options) = (target.tuned(Chunker::FixedSize)?, PruneOptions::default());
    let plan = target.checked(repository.prune_plan(&options))?;
    target.checked(repository.prune(&options, plan))
}

/// Reads back the packs of this week, and removes damaged ones from the index.
fn read_tenth(target: &Writable, now: WallMs) -> Result<(), Fault> {
    let mut damaged = BTreeSet::new();
    for pack in target.checked(target.backend.list(FileType::Pack))? {
        let is_due =
            u64::from(pack.as_u32()) % WEEKS_PER_ROUND == now.0 / WEEK_MS % WEEKS_PER_ROUND;
        if is_due && !repair::is_sound(target, &pack)? {
            damaged.insert(pack);
        }
    }
    damaged.append(&mut target.backend.take_damaged());
    ensure_none_lost(repair::if_needed(target, &damaged)?)
}

/// Checks that the index has each tree and blob of each snapshot.
fn check(target: &Writable) -> Result<(), Fault> {
    let is_whole = || {
        let results = target.checked(target.repository.check(CheckOptions::default()));
        results.map(|it| it.is_ok().is_ok())
    };
    if is_whole()? || repair::anyway(target).and_then(|()| is_whole())? {
        return Ok(());
    }
    Err(incomplete("the repository lacks data of older backups"))
}

fn ensure_none_lost(files: usize) -> Result<(), Fault> {
    match files {
        0 => Ok(()),
        _ => Err(incomplete(&format!(
            "the target has lost or damaged {files} of the repository's files, so backups may \
             lack data"
        ))),
    }
}

fn incomplete(message: &str) -> Fault {
    let hint = "check the target's storage and make a new backup; `restic check` names the \
                backups that lack data, and `restic forget` removes them";
    Fault::new(ErrorCode::BackupInvalid, message).with("hint", hint)
}
