//! Makes a backup for `backup.every`, whose cost does not grow with the number of earlier ones.
//!
//! It captures the files as a scheduled backup does, and differs in these steps:
//!
//! - It reads the repository through the node's [`DiskCache`].
//! - It lists the packs, and forgets and prunes, only when the daemon says that this is due.
//! - If the files equal those of the last backup, it writes nothing, and that one counts as current.

use super::archive::Archive;
use super::capture::{self, Earlier};
use super::maintenance::{self, Damage};
use super::{limit_processors, parent, restorable_contents, snapshot};
use crate::backend::{Backend, DiskCache};
use crate::daemon::Daemon;
use crate::point::Part;
use crate::repository::{Described, Description, Opened, describe};
use crate::{catalog, damage};
use jaco_model::Fault;
use jaco_model::catalog::{Catalog, History, Notes};
use jaco_model::entity::{Backup, Contents, Coverage};
use jaco_wire::agent::{BackUpTask, FrequentOptions, MaintenanceLevel, Request};
use rustic_core::repofile::SnapshotFile;
use std::collections::BTreeMap;

/// An error after [`Request::Covered`] is one of the maintenance.
pub(crate) fn run(
    daemon: &Daemon,
    task: &BackUpTask,
    options: &FrequentOptions,
) -> Result<(), Fault> {
    limit_processors();
    let backend = Backend::with_disk_cache(daemon, DiskCache::new(&options.cache));
    let target = Opened::open_or_create(backend, &task.repository)?;
    let (coverage, damage) = store(daemon, &target, task, options.maintenance)?;
    let now = coverage.until;
    daemon.call(&Request::Covered(Box::new(coverage)), &[])?;
    target.backend.trim_disk_cache();
    maintenance::after_frequent(&target, options.maintenance, now, &damage)
}

fn store(
    daemon: &Daemon,
    target: &Opened,
    task: &BackUpTask,
    maintenance: MaintenanceLevel,
) -> Result<(Coverage, Damage), Fault> {
    let parts = Part::open_all(task)?;
    let contents = restorable_contents(task, &parts)?;
    let noted = damage::noted(&target.backend.files)?;
    // A new backup must not rely on a pack that a reader has found damaged.
    let mut archive = if maintenance == MaintenanceLevel::None && noted.is_empty() {
        Archive::open_without_repair(target, task.search_limit)?
    } else {
        Archive::open(target, &noted, task.search_limit)?
    };
    let boot_id = jaco_kit::boot_id();
    let snapshots = target.snapshots()?.readable;
    let mut catalog = catalog::read(target, None)?;
    let last = last_with(&contents, &catalog, &snapshots, task);
    let earlier = Earlier {
        parent: parent(&snapshots, boot_id.as_deref()),
        current_tree: last.map(|last| last.tree),
    };
    let point = capture::capture(daemon, task, &mut archive, Vec::new(), parts, earlier)?;

    let newest = match last {
        Some(last) if point.pass.has_tree(last.tree) => describe(last),
        Some(_) | None => {
            let history = History { sequence: catalog.next_sequence(), ..History::default() };
            let description = Description {
                described: Described::Frequent(contents),
                paused: point.paused,
                boot_id,
                history: Some(history),
                sizes: BTreeMap::new(),
                spares_postgres: true,
            };
            let new =
                describe(&archive.publish(&point.pass, snapshot(task, &point, &description))?);
            let notes = Notes { history: Some(history), is_frequent: true, ..Notes::default() };
            catalog.insert(new.clone(), notes);
            new
        }
    };
    let oldest = catalog.oldest_lasting(point.time).unwrap_or(newest.time);
    let coverage = Coverage { oldest, newest, until: point.time };
    Ok((coverage, Damage { noted, found: std::mem::take(&mut archive.lost_files) }))
}

/// Returns the last snapshot, if it can stand for the present files as long as those are unchanged.
fn last_with<'a>(
    contents: &Contents,
    catalog: &Catalog,
    snapshots: &'a [SnapshotFile],
    task: &BackUpTask,
) -> Option<&'a SnapshotFile> {
    // `--at` would not find one that a wrong clock has dated in the future.
    let can_stand = |last: &&Backup| last.contents == *contents && last.time <= task.now;
    let last = catalog.latest(task.now, |_| true).filter(can_stand)?;
    snapshots.iter().find(|snapshot| snapshot.id.to_hex().as_str() == last.id)
}
