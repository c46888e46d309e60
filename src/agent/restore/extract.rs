//! Restores the mounts of a service into a scratch directory, for `cp --at` and `run --at`.
//!
//! Nothing is synced, because the files do not outlive their session.

use super::{Cut, Destination, Nesting, fill, open_empty, room};
use crate::daemon::Daemon;
use crate::snapshot::Snapshot;
use jaco_model::catalog::SavedMount;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::ExtractTask;
use rustic_core::repofile::Node;
use std::path::{Path, PathBuf};

pub(crate) fn run(daemon: &Daemon, task: &ExtractTask) -> Result<(), Fault> {
    let mut snapshot = Snapshot::open(daemon, &task.repository, &task.backup)?;
    let restored = Vec::from_iter(task.mounts.iter().map(|mount| mount.saved.clone()));
    let cut = Cut::prepare(&mut snapshot, &task.backup, task.replay.as_ref(), &restored)?;
    let mut destinations = Vec::new();
    for (position, SavedMount { saved, only, .. }) in task.mounts.iter().enumerate() {
        let node = snapshot.find(saved)?;
        let only = needed_path(&snapshot, &node, Path::new(only))?;
        let location = task.directory.join(position.to_string());
        let whole =
            Destination::at(saved.clone(), node, Nesting::default(), &location, open_empty)?;
        destinations.push(Destination { only, ..whole });
    }
    room::check_all(&snapshot, &destinations).map_err(with_advice)?;
    destinations.iter().try_for_each(|destination| fill(&snapshot, destination, task.id_shifts))?;
    cut.iter().try_for_each(|cut| cut.apply(&Vec::from_iter(&destinations)))
}

/// Returns `only`, or the whole mount if a link lies on the way, which may lead anywhere in it.
fn needed_path(snapshot: &Snapshot, root: &Node, only: &Path) -> Result<PathBuf, Fault> {
    for above in only.ancestors().skip(1) {
        if snapshot.find_below(root, above)?.is_some_and(|node| node.is_symlink()) {
            return Ok(PathBuf::new());
        }
    }
    Ok(only.to_owned())
}

fn with_advice(fault: Fault) -> Fault {
    if fault.code != ErrorCode::NoSpace {
        return fault;
    }
    fault.with("hint", "make room, choose another node with `--node`, or copy fewer files")
}
