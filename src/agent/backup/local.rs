//! The tasks that only local backups need: the estimate before one, and the removals that free space at once.

use super::limit_processors;
use super::maintenance::{prune_with, remove_snapshot};
use crate::daemon::Daemon;
use crate::point::{Part, ScratchDirectory, unreadable};
use crate::repository::Opened;
use jaco_kit::disk_use;
use jaco_model::Fault;
use jaco_wire::agent::{BackUpTask, PartEstimate, Repository};
use rustic_core::{FileType, LimitOption, PruneOptions};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A file that has changed within this time is expected to change again before the pause.
const BUSY_WITHIN_NS: i128 = 10_000_000_000;

/// Measures each place by itself, so that one which cannot be read costs the others nothing.
pub(crate) fn estimate(mut task: BackUpTask) -> Vec<Result<PartEstimate, Fault>> {
    let mut estimates = Vec::new();
    for place in std::mem::take(&mut task.places) {
        task.places = vec![place];
        estimates.push(estimate_only_place(&task));
    }
    estimates
}

fn estimate_only_place(task: &BackUpTask) -> Result<PartEstimate, Fault> {
    let parts = Part::open_all(task)?;
    let work = &task.places[0].work;
    let disk = rustix::fs::statvfs(work).map_err(|error| unreadable(work, error))?;
    let (disk_used, disk_available) = disk_use(&disk);
    let mut estimate = PartEstimate { disk_used, disk_available, ..PartEstimate::default() };
    let busy_since = i128::from(jaco_kit::Clock::wall_nanos()) - BUSY_WITHIN_NS;
    let mut linked = BTreeSet::new();
    for entry in parts[0].tree.walk() {
        let stat = entry?.stat;
        estimate.files += 1;
        if stat.is_file() && (stat.links <= 1 || linked.insert(stat.identity())) {
            estimate.size += stat.data_bytes();
            if stat.ctime > busy_since {
                estimate.busy_bytes += stat.data_bytes();
            }
        }
    }
    Ok(estimate)
}

pub(crate) fn remove_spools(group: &str, work: &[PathBuf]) -> Result<(), Fault> {
    work.iter().try_for_each(|directory| ScratchDirectory::remove_stale(directory, group))
}

/// The snapshots go first and the packs last, so the kept backups stay whole if the agent is killed.
pub(crate) fn retain(
    daemon: &Daemon,
    repository: &Repository,
    backups: &BTreeSet<String>,
    may_repack: bool,
) -> Result<(), Fault> {
    limit_processors();
    let Some(target) = Opened::open(daemon, repository)? else { return Ok(()) };
    for (id, _) in target.backend.files.list(FileType::Snapshot)? {
        let id = id.to_hex();
        if !backups.contains(id.as_str()) {
            remove_snapshot(&target, id.as_str())?;
        }
    }
    let mut options = PruneOptions::default();
    options.instant_delete = true;
    if !may_repack {
        options.max_repack = LimitOption::Percentage(0);
    }
    prune_with(&target, &options)
}
