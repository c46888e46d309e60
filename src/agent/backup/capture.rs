//! The order of the passes for each kind of capture.
//!
//! All follow the dumps, and first store the files with trusted stamps while the service runs. A
//! second pass stores the rest, with the first as its parent.

use super::archive::{Archive, Pass};
use super::digest::Digest;
use super::dump::StoredDump;
use super::pause::{Paused, Pausing};
use super::postgres::ServerFiles;
use super::source::Items;
use super::{dump, items};
use crate::daemon::Daemon;
use crate::entry::defect;
use crate::point::{self, Listing, Part, Tree};
use jaco_model::entity::DataPhase;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Request, Source};
use rustic_core::TreeId;
use rustic_core::repofile::SnapshotId;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A live pass is repeated if a file has shrunk while it was read.
const LIVE_ATTEMPTS: usize = 3;

/// A stored point.
pub(super) struct Point {
    pub(super) pass: Pass,
    pub(super) time: WallMs,
    pub(super) paused: Option<Millis>,
}

/// The help that earlier backups give.
#[derive(Clone, Copy)]
pub(super) struct Earlier {
    /// A backup whose stamps are trusted.
    pub(super) parent: Option<SnapshotId>,
    /// The tree of a backup that may stand for this one.
    pub(super) current_tree: Option<TreeId>,
}

/// Stores a point of the parts beside the dumps.
pub(super) fn capture(
    daemon: &Daemon,
    task: &BackUpTask,
    archive: &mut Archive<'_>,
    dumps: Vec<StoredDump>,
    mut parts: Vec<Part>,
    earlier: Earlier,
) -> Result<Point, Fault> {
    let mut run = Run { daemon, task, archive, dumps, earlier };
    if parts.is_empty() {
        return run.live(&parts);
    }
    match &task.capture {
        Capture::Pause { .. } | Capture::Stop { .. } => run.paused(&mut parts),
        Capture::Postgres => run.postgres(&mut parts, &Request::BeginBaseBackup),
        Capture::Live => run.live(&parts),
        Capture::Tar { into, .. } => run.tar(&parts, &part_at(task, into)?, into),
    }
}

/// Stores a base backup of the server, whatever the task's capture is. The other files are of no
/// single instant, so only a backup that continues this one may be published.
pub(super) fn capture_server(
    daemon: &Daemon,
    task: &BackUpTask,
    archive: &mut Archive<'_>,
    earlier: Earlier,
) -> Result<Point, Fault> {
    let mut run = Run { daemon, task, archive, dumps: Vec::new(), earlier };
    run.postgres(&mut Part::open_all(task)?, &Request::BeginBaseBackupOfServer)
}

struct Run<'a, 'b> {
    daemon: &'a Daemon,
    task: &'a BackUpTask,
    archive: &'a mut Archive<'b>,
    dumps: Vec<StoredDump>,
    earlier: Earlier,
}

impl Run<'_, '_> {
    fn paused(&mut self, parts: &mut [Part]) -> Result<Point, Fault> {
        let first = self.first_pass(parts, None, items::settled)?;
        // Each file still had its trusted stamp when it was listed, so none had changed at the start
        // of this task. An idle service is therefore never paused.
        if self.earlier.current_tree.is_some_and(|tree| first.has_tree(tree)) {
            return Ok(Point { pass: first, time: self.captured()?, paused: None });
        }
        let pausing = Pausing { daemon: self.daemon, capture: &self.task.capture, first: &first };
        let Paused { listings, length, .. } = pausing.list(parts, &Request::Pause, || ())?;
        let time = self.captured()?;
        let pass = self.listed_pass(first, parts, listings)?;
        Ok(Point { pass, time, paused: length })
    }

    fn live(&mut self, parts: &[Part]) -> Result<Point, Fault> {
        let first = self.first_pass(parts, None, items::settled)?;
        let pass = if first.is_whole() { first } else { self.live_pass(&first, parts, |_| None)? };
        Ok(Point { pass, time: self.captured()?, paused: None })
    }

    /// Takes the part at `path` from the tar. Nothing is paused, so the others are read live.
    fn tar(&mut self, parts: &[Part], path: &Path, into: &str) -> Result<Point, Fault> {
        let first = self.first_pass(parts, Some(path), items::settled)?;
        let part = parts.iter().find(|part| part.tree.path == path).expect("each place is a part");
        let listing =
            Arc::new(point::list_tar(part, into, dump::output(self.daemon, Source::Tar))?);
        let from_tar = |part: &Part| {
            if part.tree.path == path { Some(items::listed(&listing)) } else { None }
        };
        if parts.len() == 1 {
            // The tar is spooled, and no other volume remains to be read.
            let time = self.captured()?;
            return Ok(Point {
                pass: self.live_pass(&first, parts, from_tar)?,
                time,
                paused: None,
            });
        }
        let pass = self.live_pass(&first, parts, from_tar)?;
        Ok(Point { pass, time: self.captured()?, paused: None })
    }

    /// Takes a base backup. Pauses instead if no server runs, or if another service writes too.
    fn postgres(&mut self, parts: &mut [Part], begin: &Request) -> Result<Point, Fault> {
        let Some(server) = ServerFiles::find(self.daemon, &self.task.places, parts)? else {
            return self.paused(parts);
        };
        // The server keeps its WAL only while the files that change are stored.
        let first = self.first_pass(parts, None, |tree| server.settled(tree))?;
        if let (Answer::Missing, _) = self.daemon.call(begin, &[])? {
            return self.paused(parts);
        }
        let live =
            self.live_pass(&first, parts, |part| Some(server.live(&part.tree, &first.files)))?;
        let (Answer::BaseBackup(wal), _) = self.daemon.call(&Request::EndBaseBackup, &[])? else {
            return Err(defect("its daemon has sent no label"));
        };
        let items = items::joined(&self.dumps, server.completed(&wal)?);
        let pass = self.archive.add(items, &[live.snapshot.id])?;
        server.check_in_place(&wal)?;
        Ok(Point { pass, time: self.captured()?, paused: None })
    }

    /// Stores the files with trusted stamps, except those of the part at `omitted`.
    fn first_pass(
        &mut self,
        parts: &[Part],
        omitted: Option<&Path>,
        settled: impl Fn(&Arc<Tree>) -> Items,
    ) -> Result<Pass, Fault> {
        let dumps = &self.dumps;
        let items = || {
            let trees = parts.iter().map(|part| &part.tree);
            let included = trees.filter(|tree| omitted != Some(&tree.path));
            let settled = included.map(|tree| (tree.path.clone(), settled(tree)));
            items::joined(dumps, settled.collect())
        };
        let parents = Vec::from_iter(dumps.iter().map(|dump| dump.snapshot));
        self.archive.add_after(items, &parents, self.earlier.parent)
    }

    /// Stores the listings of a pause, unless the first pass has exactly their entries.
    fn listed_pass(
        &mut self,
        first: Pass,
        parts: &[Part],
        listings: Vec<Listing>,
    ) -> Result<Pass, Fault> {
        let listings = Vec::from_iter(listings.into_iter().map(Arc::new));
        let all = || self.joined(parts, |index, _| items::listed(&listings[index]));
        let mut listed = Digest::default();
        for item in all().flatten() {
            listed.include(Digest::of(&item.path, &item.node));
        }
        if first.is_whole() && listed == first.stored {
            return Ok(first);
        }
        let items = all();
        self.archive.add(items, &[first.snapshot.id])
    }

    /// Stores the files that the first pass lacks. `listed` may return the items of a part.
    fn live_pass(
        &mut self,
        first: &Pass,
        parts: &[Part],
        listed: impl Fn(&Part) -> Option<Items>,
    ) -> Result<Pass, Fault> {
        for _ in 0..LIVE_ATTEMPTS {
            let items = self.joined(parts, |_, part| {
                listed(part).unwrap_or_else(|| items::live(&part.tree, &first.files))
            });
            let pass = self.archive.add(items, &[first.snapshot.id])?;
            if pass.is_whole() {
                return Ok(pass);
            }
        }
        Err(files_have_shrunk())
    }

    fn joined(&self, parts: &[Part], of: impl Fn(usize, &Part) -> Items) -> Items {
        let parts =
            parts.iter().enumerate().map(|(index, part)| (part.tree.path.clone(), of(index, part)));
        items::joined(&self.dumps, parts.collect())
    }

    /// Reports that the volumes are no longer read, and returns the time of the point.
    fn captured(&self) -> Result<WallMs, Fault> {
        let (Answer::Time(time), _) = self.daemon.call(&Request::Captured, &[])? else {
            return Err(Fault::new(ErrorCode::Internal, "the daemon has sent no time"));
        };
        self.daemon.call(&Request::Phase(DataPhase::Uploading), &[])?;
        Ok(time)
    }
}

/// Returns the directory of the part that is mounted at `into`, by the group's own service if
/// several are.
fn part_at(task: &BackUpTask, into: &str) -> Result<PathBuf, Fault> {
    let service = task.group.split(['/', '@']).nth(1);
    let parts = task.places.iter().map(|place| &place.part);
    let mounted = parts.filter(|part| Path::new(&part.target) == Path::new(into));
    match mounted.max_by_key(|part| Some(part.service.as_str()) == service) {
        Some(part) => Ok(part.directory().into()),
        None => Err(no_volume_at(into)),
    }
}

fn no_volume_at(into: &str) -> Fault {
    let message = format!("`capture.into` is {into:?}, where the service has no volume");
    Fault::new(ErrorCode::BackupFailed, message)
}

fn files_have_shrunk() -> Fault {
    let message = format!("in {LIVE_ATTEMPTS} attempts, files have shrunk while they were read");
    Fault::new(ErrorCode::BackupIncomplete, message)
        .with("hint", "use `capture: pause`, or omit such files with `backup.exclude`")
}
