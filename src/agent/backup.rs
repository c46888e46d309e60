//! Makes a backup: a point, stored as a snapshot that is published only once it is whole.

mod archive;
mod capture;
mod clock;
mod continued;
mod digest;
mod dump;
pub(crate) mod frequent;
mod holes;
mod items;
pub(crate) mod local;
mod maintenance;
mod pause;
mod postgres;
mod repair;
mod server_wal;
mod sizes;
mod source;

pub(crate) use dump::output as command_output;

use crate::backend::Backend;
use crate::daemon::Daemon;
use crate::point::Part;
use crate::repository::{Described, Description, Opened, describe};
use crate::{catalog, damage};
use archive::Archive;
use capture::{Earlier, Point};
use jaco_model::Fault;
use jaco_model::catalog::History;
use jaco_model::command::Maintenance;
use jaco_model::entity::{Contents, DataPhase};
use jaco_wire::agent::{BackUpTask, Outcome, Request};
use maintenance::Damage;
use rustic_core::jiff::Timestamp;
use rustic_core::jiff::tz::TimeZone;
use rustic_core::repofile::{SnapshotFile, SnapshotId};
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use sizes::{Sizes, has_shrunk};
use std::path::Path;

/// rustic starts several threads for each processor, and each keeps chunks.
const PROCESSORS_MAX: usize = 4;

/// Makes the backup, and then maintains the repository.
pub(crate) fn run(daemon: &Daemon, task: BackUpTask) -> Result<Outcome, Fault> {
    limit_processors();
    let parts = Part::open_all(&task)?;
    let mut contents = restorable_contents(&task, &parts)?;
    let target = Opened::open_or_create(Backend::new(daemon), &task.repository)?;
    daemon.call(&Request::Opened, &[])?;

    daemon.call(&Request::Phase(DataPhase::Capturing), &[])?;
    let noted = damage::noted(&target.backend.files)?;
    let mut archive = Archive::open(&target, &noted, task.search_limit)?;
    let boot_id = jaco_kit::boot_id();
    let snapshots = target.snapshots()?.readable;
    let parent = parent(&snapshots, boot_id.as_deref());
    let earlier = catalog::read(&target, None)?;
    let mut dumps = Vec::new();
    for (position, name) in task.contents.dumps().iter().enumerate() {
        match dump::store(daemon, &mut archive, position, name, task.now)? {
            Some(stored) => dumps.push(stored),
            None => contents.remove_dump(name),
        }
    }
    let lacks_dump = dumps.len() < task.contents.dumps().len();
    let known = Earlier { parent, current_tree: None };
    let point = capture::capture(daemon, &task, &mut archive, dumps, parts, known)?;

    daemon.call(&Request::Phase(DataPhase::Verifying), &[])?;
    let history = earlier.next_history(point.pass.size(), point.time, task.accepted.as_deref());
    let mut history = History { is_requested: task.is_requested, ..history };
    let sizes = if contents.members.is_empty() { Sizes::new() } else { point.pass.sizes.clone() };
    if let Some(before) = earlier.latest_scheduled(point.time)
        && has_shrunk(&sizes, before, &snapshots)
    {
        history.shrank_from = history.shrank_from.max(Some(before.size));
    }
    let description = Description {
        described: Described::Scheduled(contents),
        paused: point.paused,
        boot_id,
        history: Some(history),
        sizes,
        spares_postgres: true,
        wal: None,
        clock_offset_ms: clock::offset_ms(daemon)?,
    };
    let snapshot = archive.publish(&point.pass, snapshot(&task, &point, &description))?;
    let damage = Damage { noted, found: std::mem::take(&mut archive.lost_files) };
    // The maintenance needs their memory.
    drop(archive);
    drop(point);
    let backup = describe(&snapshot);
    let shrank_from = history.shrank_from;
    daemon.call(&Request::Published { backup: Box::new(backup.clone()), shrank_from }, &[])?;

    // A backup that may lack data must not push out one that has it.
    let keep = if shrank_from.is_some() || lacks_dump { None } else { task.keep };
    let task = BackUpTask { keep, ..task };
    let (backup, maintenance) = maintenance::run(daemon, &target, &task, backup, &damage);
    Ok(Outcome::BackedUp(backup, Maintenance { shrank_from, ..maintenance }))
}

/// Returns the contents without the parts that are sockets, pipes or devices. They hold no data,
/// and a restore must leave them to the program that has made them.
fn restorable_contents(task: &BackUpTask, parts: &[Part]) -> Result<Contents, Fault> {
    let mut contents = task.contents.clone();
    for Part { tree, .. } in parts {
        if !tree.is_directory() && tree.open_file(&tree.path)?.is_none() {
            contents.parts.retain(|part| Path::new(&part.directory()) != tree.path);
        }
    }
    Ok(contents)
}

/// Confines this thread and those that it starts. rustic has no setting for their number.
fn limit_processors() {
    let Ok(allowed) = sched_getaffinity(None) else { return };
    // Beginning with the current one spreads the agents of a host.
    let first = sched_getcpu();
    let all = (first..CpuSet::MAX_CPU).chain(0..first);
    let mut chosen = CpuSet::new();
    for processor in all.filter(|processor| allowed.is_set(*processor)).take(PROCESSORS_MAX) {
        chosen.set(processor);
    }
    // Without it the backup only needs more memory.
    let _ = sched_setaffinity(None, &chosen);
}

/// Returns the newest snapshot whose stamps are trusted. A crash can lose data and keep the stamp, so
/// those of another boot are not.
fn parent(earlier: &[SnapshotFile], boot_id: Option<&str>) -> Option<SnapshotId> {
    let boot_id = boot_id?;
    let is_of_this_boot = |snapshot: &&SnapshotFile| {
        Description::of(snapshot).is_some_and(|own| own.boot_id.as_deref() == Some(boot_id))
    };
    earlier.iter().rfind(is_of_this_boot).map(|snapshot| snapshot.id)
}

/// Returns the snapshot of a point, yet without its tree.
fn snapshot(task: &BackUpTask, point: &Point, description: &Description) -> SnapshotFile {
    let time = Timestamp::from_millisecond(point.time.0.cast_signed());
    let mut snapshot = SnapshotFile {
        time: time.unwrap_or(Timestamp::MAX).to_zoned(TimeZone::UTC),
        hostname: task.group.clone(),
        description: Some(serde_json::to_string(description).expect("a description is JSON")),
        ..SnapshotFile::default()
    };
    snapshot.paths.add("/".to_owned());
    snapshot.tags.add("jaco".to_owned());
    if description.is_frequent() {
        snapshot.tags.add("frequent".to_owned());
    }
    snapshot
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustic_core::Id;

    #[test]
    fn only_a_snapshot_of_this_boot_is_a_parent() {
        let id = |byte| SnapshotId::from(Id::new([byte; 32]));
        let snapshot = |(byte, boot_id): (u8, Option<&str>)| {
            let boot_id = boot_id.map(str::to_owned);
            let own = Description {
                described: Described::Scheduled(Contents::default()),
                paused: None,
                boot_id,
                history: None,
                sizes: Sizes::new(),
                spares_postgres: true,
                wal: None,
                clock_offset_ms: 0,
            };
            let description = serde_json::to_string(&own).ok();
            SnapshotFile { id: id(byte), description, ..SnapshotFile::default() }
        };
        let earlier = [(1, Some("a")), (2, Some("a")), (3, Some("b")), (4, None)].map(snapshot);
        let parents = [Some("a"), Some("c"), None].map(|boot_id| parent(&earlier, boot_id));
        assert_eq!(parents, [Some(id(2)), None, None]);
    }
}
