//! The parts of a source, of which one is replaced by the tar that a command has printed.

use super::directories::{Directories, fill_from};
use super::random;
use crate::backup::command_output;
use crate::daemon::Daemon;
use crate::point::{self, ScratchDirectory, Spooled, list_tar};
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{EntryPath, Files, Listed, OpenFile, Stamp};
use jaco_wire::agent::{Place, Source};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

/// A source with one part from a tar. Its other parts are read as they are.
pub(super) struct WithTar<'a> {
    directories: &'a Directories,
    position: usize,
    members: BTreeMap<EntryPath, (Listed, Option<Box<Spooled>>)>,
    /// It has the spooled tar.
    _part: point::Part,
}

impl<'a> WithTar<'a> {
    /// Runs the command, and spools its output in `directory`.
    pub(super) fn read(
        daemon: &Daemon,
        directories: &'a Directories,
        places: &[Place],
        into: &str,
        directory: ScratchDirectory,
    ) -> Result<WithTar<'a>, Fault> {
        let place = place_at(places, into)?;
        let (position, tree) =
            directories.tree_of(&place.part).ok_or_else(|| no_volume_at(into))?;
        let part = point::Part::of_tree(tree, directory)?;
        // No file of a later tar, or of the disk, has this stamp.
        let stamp = Stamp::new(&random::<16>()?, (0, 0), 0, 0, 0);
        let mut members = BTreeMap::new();
        for mut member in list_tar(&part, into, command_output(daemon, Source::Tar))? {
            member.entry.stat.allocated = member.entry.stat.size;
            let listed = directories.listed(position, &part.tree, member.entry);
            let listed = Listed { stamp, is_still: false, is_settled: false, ..listed };
            members.insert(listed.path.clone(), (listed, member.copy));
        }
        Ok(WithTar { directories, position: position.into(), members, _part: part })
    }
}

impl Files for WithTar<'_> {
    fn parts(&self) -> &[String] {
        self.directories.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.directories.list(&mut |listed| {
            if listed.path.part() == self.position { Ok(()) } else { visit(listed) }
        })?;
        self.members.values().try_for_each(|(listed, _)| visit(listed.clone()))
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        if path.part() != self.position {
            return self.directories.open(path);
        }
        let Some((listed, Some(spooled))) = self.members.get(path) else { return Ok(None) };
        let tar = File::open(&spooled.path).map_err(unreadable)?;
        Ok(Some(Box::new(Member { tar, start: spooled.offset, listed })))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        self.directories.in_parallel(work)
    }
}

/// A regular file in the tar.
struct Member<'a> {
    tar: File,
    start: u64,
    listed: &'a Listed,
}

impl OpenFile for Member<'_> {
    fn stamp(&self) -> Result<Stamp, Fault> {
        Ok(self.listed.stamp)
    }

    fn flush(&self) -> Result<bool, Fault> {
        Ok(false)
    }

    fn is_hole(&self, _: u64, _: u64) -> bool {
        false
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Fault> {
        let length = self.listed.size.saturating_sub(offset).min(buffer.len() as u64) as usize;
        fill_from(&self.tar, self.start + offset, &mut buffer[..length]).map_err(unreadable)
    }
}

/// Returns the one place that is mounted whole at `into`.
fn place_at<'a>(places: &'a [Place], into: &str) -> Result<&'a Place, Fault> {
    let mut mounted =
        places.iter().filter(|place| Path::new(&place.part.target) == Path::new(into));
    let place = mounted.next().ok_or_else(|| no_volume_at(into))?;
    if mounted.next().is_some() || !place.subpath.as_os_str().is_empty() {
        return Err(unclear_volume_at(into));
    }
    Ok(place)
}

fn no_volume_at(into: &str) -> Fault {
    let message = format!("`capture.into` is {into:?}, where the service has no volume");
    Fault::new(ErrorCode::ValidationFailed, message)
}

fn unclear_volume_at(into: &str) -> Fault {
    let message =
        format!("`capture.into` is {into:?}, which has several volumes, or only a part of one");
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("hint", "mount one whole volume there, or use `capture: pause`")
}

fn unreadable(error: io::Error) -> Fault {
    Fault::new(
        ErrorCode::StorageFailed,
        format!("cannot read the output of `capture.tar`: {error}"),
    )
}
