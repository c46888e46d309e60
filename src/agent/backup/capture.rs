//! The order of the passes for each kind of capture.
//!
//! All begin with the dump, and then store the files with trusted stamps while the service runs. A
//! second pass stores the rest, with the first as its parent.

use super::archive::{Archive, Pass};
use super::digest::Digest;
use super::source::Items;
use super::{dump, items};
use crate::daemon::Daemon;
use crate::point::{self, Entry, Part};
use jaco_kit::Stopwatch;
use jaco_model::entity::DataPhase;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Request, Source};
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

/// Stores the dump and a point of the parts. `earlier` is a backup whose stamps are trusted.
pub(super) fn capture(
    daemon: &Daemon,
    task: &BackUpTask,
    archive: &mut Archive<'_>,
    mut parts: Vec<Part>,
    earlier: Option<SnapshotId>,
) -> Result<Point, Fault> {
    let dump = task.contents.dump.as_ref().map(|name| dump::store(daemon, archive, name, task.now));
    let mut run = Run { daemon, archive, dump: dump.transpose()?, earlier };
    match &task.capture {
        _ if parts.is_empty() => run.live(&parts),
        Capture::Pause { max_pause } | Capture::Stop { max_pause } => {
            run.paused(&mut parts, *max_pause)
        }
        Capture::Live => run.live(&parts),
        Capture::Tar { into, .. } => run.tar(&parts, &part_at(task, into)?, into),
    }
}

struct Run<'a, 'b> {
    daemon: &'a Daemon,
    archive: &'a mut Archive<'b>,
    dump: Option<(Entry, SnapshotId)>,
    earlier: Option<SnapshotId>,
}

impl Run<'_, '_> {
    fn paused(&mut self, parts: &mut [Part], limit: Millis) -> Result<Point, Fault> {
        let since = Stopwatch::start();
        let first = self.first_pass(parts, None)?;
        let is_stored = |entry: &Entry| first.files.has(entry);
        // A short pass that has found no touched file is prediction enough.
        if !first.is_whole() || since.elapsed() > limit.std() / 10 {
            point::rehearse(parts, is_stored, limit)?;
        }
        self.daemon.call(&Request::Pause, &[])?;
        let listings = point::under_pause(parts, is_stored, limit);
        let (paused, listings) = match (listings, self.resume()) {
            // This fault has the remedies. Any other may only follow from a broken pause.
            (Err(fault), _) if fault.code == ErrorCode::PauseTooLong => return Err(fault),
            (listings, resumed) => (resumed?, listings?),
        };
        let time = self.captured()?;
        let listings: Vec<_> = listings.into_iter().map(Arc::new).collect();
        let all = || self.joined(parts, |index, _| items::listed(&listings[index]));
        let mut digest = Digest::default();
        all().flatten().for_each(|item| digest.include(Digest::of(&item.path, &item.node)));
        let pass = match first.is_whole() && digest == first.stored {
            true => first,
            false => {
                let items = all();
                self.archive.add(items, &[first.snapshot.id])?
            }
        };
        Ok(Point { pass, time, paused: Some(paused) })
    }

    fn live(&mut self, parts: &[Part]) -> Result<Point, Fault> {
        let first = self.first_pass(parts, None)?;
        let pass = match first.is_whole() {
            true => first,
            false => self.live_pass(&first, parts, |_| None)?,
        };
        Ok(Point { pass, time: self.captured()?, paused: None })
    }

    /// Takes the part at `path` from the tar. Nothing is paused, so the others are read live.
    fn tar(&mut self, parts: &[Part], path: &Path, into: &str) -> Result<Point, Fault> {
        let first = self.first_pass(parts, Some(path))?;
        let part = parts.iter().find(|it| it.tree.path == path).expect("each place is a part");
        let listing =
            Arc::new(point::list_tar(part, into, dump::output(self.daemon, Source::Tar))?);
        let early = (parts.len() == 1).then(|| self.captured()).transpose()?;
        let tar = |part: &Part| (part.tree.path == path).then(|| items::listed(&listing));
        let pass = self.live_pass(&first, parts, tar)?;
        Ok(Point { pass, time: early.map_or_else(|| self.captured(), Ok)?, paused: None })
    }

    /// Stores the files with trusted stamps, except those of the part at `omitted`.
    fn first_pass(&mut self, parts: &[Part], omitted: Option<&Path>) -> Result<Pass, Fault> {
        let (dump, parent) = self.dump.clone().unzip();
        let items = || {
            let trees = parts.iter().map(|it| &it.tree).filter(|it| omitted != Some(&it.path));
            items::joined(
                dump.as_ref(),
                trees.map(|it| (it.path.clone(), items::settled(it))).collect(),
            )
        };
        self.archive.add_after(items, parent.as_slice(), self.earlier)
    }

    /// Stores the files that the first pass lacks. `listed` returns the items of a part from a tar.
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
        let message =
            format!("in {LIVE_ATTEMPTS} attempts, files have shrunk while they were read");
        Err(Fault::new(ErrorCode::BackupIncomplete, message)
            .with("hint", "use `capture: pause`, or omit such files with `backup.exclude`"))
    }

    fn joined(&self, parts: &[Part], of: impl Fn(usize, &Part) -> Items) -> Items {
        let parts =
            parts.iter().enumerate().map(|(index, it)| (it.tree.path.clone(), of(index, it)));
        items::joined(self.dump.as_ref().map(|(entry, _)| entry), parts.collect())
    }

    /// Ends the pause, and returns its length.
    fn resume(&self) -> Result<Millis, Fault> {
        match self.daemon.call(&Request::Resume, &[])? {
            (Answer::Held(length), _) => Ok(length),
            _ => Err(Fault::new(ErrorCode::Internal, "the daemon has sent no length")),
        }
    }

    /// Reports that the volumes are no longer read, and returns the time of the point.
    fn captured(&self) -> Result<WallMs, Fault> {
        let (Answer::Time(time), _) = self.daemon.call(&Request::Captured, &[])? else {
            return Err(Fault::new(ErrorCode::Internal, "the daemon has sent no time"));
        };
        self.daemon.call(&Request::Phase(DataPhase::Uploading), &[]).map(|_| time)
    }
}

/// Returns the directory of the part that is mounted at `into`, by the group's own service if
/// several are.
fn part_at(task: &BackUpTask, into: &str) -> Result<PathBuf, Fault> {
    let service = task.group.split(['/', '@']).nth(1);
    let parts = task.places.iter().map(|it| &it.part);
    let parts = parts.filter(|it| Path::new(&it.target) == Path::new(into));
    let part = parts.max_by_key(|it| Some(it.service.as_str()) == service);
    part.map(|it| it.directory().into()).ok_or_else(|| {
        let message = format!("`capture.into` is {into:?}, where the group has no volume");
        Fault::new(ErrorCode::BackupFailed, message)
    })
}
