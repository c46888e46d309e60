//! Restores into directories that are in use: for a disk without room for a second copy, and for
//! a directory that cannot be renamed.
//!
//! Nothing undoes this. So a trial comes first, while the services still run: it reads and verifies
//! all of the backup, and checks that it fits. The files that no backup has are never removed.

use super::{Cut, Destination, failed, fill_durably, metadata, open_or_create, room};
use crate::change;
use crate::daemon::Daemon;
use crate::point::{Excludes, Stat, is_needed_by_postgres};
use crate::present::{Found, visit_below};
use crate::snapshot::{Snapshot, Step, Walk};
use jaco_model::entity::{Marker, Role};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::CONTROL;
use jaco_wire::agent::{CopyAction, MarkerFile, OverwriteTask, OverwrittenPlace};
use rustix::fs::{self, AtFlags};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The most pieces that a trial collects before it reads them.
const PIECES_MAX: usize = 4096;

/// A directory to overwrite, and the rule for the files that stay in it.
struct Place<'a> {
    destination: Destination,
    excludes: Excludes,
    /// The control files of PostgreSQL in the backup, or `None` if no pattern has spared its files.
    control_files: Option<BTreeSet<PathBuf>>,
    foreign: &'a [PathBuf],
}

pub(crate) fn run(daemon: &Daemon, task: &OverwriteTask) -> Result<(), Fault> {
    let mut snapshot = Snapshot::open(daemon, &task.repository, &task.backup)?;
    let restored = Vec::from_iter(task.places.iter().map(|place| place.saved.directory()));
    let cut = Cut::prepare(&mut snapshot, &task.backup, task.replay.as_ref(), &restored)?;
    let places = task.places.iter().map(|place| Place::open(&snapshot, place));
    let mut places = places.collect::<Result<Vec<_>, _>>()?;
    if task.is_trial {
        check_room(&snapshot, &places)?;
        cut.iter().try_for_each(|cut| cut.check_in(&snapshot))?;
        return places.iter().try_for_each(|place| read_all(&snapshot, &place.destination));
    }
    mark(task, Role::Filling)?;
    // All are emptied first, because one part may need the room of another.
    for place in &mut places {
        let emptied = place.empty();
        emptied.map_err(failed("empty", Path::new(&place.destination.name)))?;
    }
    let destinations = Vec::from_iter(places.iter().map(|place| &place.destination));
    let located = task.places.iter().map(|place| (place.saved.clone(), place.directory.clone()));
    fill_durably(&snapshot, cut.as_ref(), &destinations, &Vec::from_iter(located), task.id_shifts)?;
    mark(task, Role::Primary)
}

/// Gives the volumes a role. No container starts on one that is `filling`, whatever the state says.
fn mark(task: &OverwriteTask, role: Role) -> Result<(), Fault> {
    let markers = task.places.iter().filter_map(|place| place.marker.as_ref());
    let action = |MarkerFile { file, marker }: &MarkerFile| CopyAction::Mark {
        file: file.clone(),
        marker: Marker { role, epoch: marker.epoch },
    };
    change::run(&Vec::from_iter(markers.map(action)))
}

impl<'a> Place<'a> {
    fn open(snapshot: &Snapshot, place: &'a OverwrittenPlace) -> Result<Place<'a>, Fault> {
        let OverwrittenPlace { saved, directory, pgdata, .. } = place;
        let destination =
            Destination::new(snapshot, saved, directory, pgdata.as_deref(), open_or_create)?;
        if destination.node.is_file() && directory.is_dir() {
            let message = format!("{} is a file in the backup, but a directory now", place.target);
            let hint = "a restore without --overwrite sets that directory aside";
            return Err(Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint));
        }
        let control_files = if snapshot.spares_postgres && !place.exclude.is_empty() {
            Some(find_control_files(snapshot, &destination)?)
        } else {
            None
        };
        Ok(Place {
            destination,
            control_files,
            excludes: Excludes::new(&place.exclude, &place.target, &place.subpath)?,
            foreign: &place.foreign,
        })
    }

    fn stays(&self, path: &Path) -> bool {
        self.foreign.iter().any(|foreign| foreign == path)
            || self.excludes.matches(path, |entry| self.is_of_saved_database(entry))
    }

    /// A newer file must not stay among those of a restored database.
    fn is_of_saved_database(&self, entry: &Path) -> bool {
        let Some(saved) = &self.control_files else { return false };
        is_needed_by_postgres(entry, |directory| saved.contains(&directory.join(CONTROL)))
    }

    /// Returns the bytes on the disk that [`Place::empty`] would free.
    fn bytes_freed(&self) -> io::Result<u64> {
        let Destination { node, root, .. } = &self.destination;
        if node.is_file() {
            return match Stat::at(root, &node.name()) {
                Ok(present) => Ok(present.allocated),
                Err(Errno::NOENT) => Ok(0),
                Err(error) => Err(error.into()),
            };
        }
        let mut bytes = 0;
        let mut linked = BTreeSet::new();
        let mut count = |found: &Found<'_>| {
            if found.stat.links <= 1 || linked.insert(found.stat.identity()) {
                bytes += found.stat.allocated;
            }
            Ok(())
        };
        let mut stays = |path: &Path| self.stays(path);
        visit_below(root, Path::new(""), &mut stays, &mut count)?;
        Ok(bytes)
    }

    /// Removes all entries but those that stay, the directories above them, mount points and subvolumes.
    fn empty(&mut self) -> io::Result<()> {
        let mut kept = BTreeSet::new();
        if self.destination.node.is_file() {
            self.destination.kept = Some(kept);
            return change::remove_entry(&self.destination.root, &self.destination.node.name());
        }
        let mut mounted_files = Vec::new();
        let mut is_kept = |path: &Path| {
            let stays = self.stays(path);
            if stays {
                kept.insert(path.to_owned());
            }
            stays
        };
        let mut remove = |found: &Found<'_>| {
            // The kernel would remove an empty btrfs subvolume, which would return as a directory.
            if found.is_directory() && found.stat.device != Stat::of(found.parent)?.device {
                return Ok(());
            }
            let flags = if found.is_directory() { AtFlags::REMOVEDIR } else { AtFlags::empty() };
            match fs::unlinkat(found.parent, found.name, flags) {
                Err(Errno::NOTEMPTY | Errno::EXIST | Errno::BUSY) if found.is_directory() => {}
                Err(Errno::BUSY) => mounted_files.push(found.path.to_owned()),
                removed => removed?,
            }
            Ok(())
        };
        visit_below(&self.destination.root, Path::new(""), &mut is_kept, &mut remove)?;
        kept.extend(mounted_files);
        self.destination.kept = Some(kept);
        metadata::reset(&self.destination.root)
    }
}

fn find_control_files(
    snapshot: &Snapshot,
    destination: &Destination,
) -> Result<BTreeSet<PathBuf>, Fault> {
    let mut found = BTreeSet::new();
    for step in Walk::of_part(snapshot, &destination.node)? {
        if let Step::Leaf(path, _) = step?
            && path.ends_with(CONTROL)
        {
            found.insert(path);
        }
    }
    Ok(found)
}

/// The bytes that the parts on one file system need, and those that their present files take.
struct Balance<'a> {
    /// The first of these parts, which errors name.
    destination: &'a Destination,
    needed: u64,
    freed: u64,
}

/// Checks that each file system has room for its parts once their present files are gone.
fn check_room(snapshot: &Snapshot, places: &[Place<'_>]) -> Result<(), Fault> {
    let mut by_device = BTreeMap::new();
    for place in places {
        let destination = &place.destination;
        let shown = Path::new(&destination.name);
        let device = destination.root.metadata().map_err(failed("examine", shown))?.dev();
        let balance =
            by_device.entry(device).or_insert(Balance { destination, needed: 0, freed: 0 });
        balance.needed += room::size_of(snapshot, destination)?;
        balance.freed += place.bytes_freed().map_err(failed("examine", shown))?;
    }
    by_device.into_values().try_for_each(check_disk)
}

fn check_disk(Balance { destination, needed, freed }: Balance<'_>) -> Result<(), Fault> {
    let shown = Path::new(&destination.name);
    let disk = fs::fstatvfs(&destination.root).map_err(failed("examine the disk of", shown))?;
    let room = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_add(freed);
    // Some file systems, such as those of FUSE, report no size.
    if needed <= room || disk.f_blocks == 0 {
        return Ok(());
    }
    Err(no_room(shown, needed, room))
}

fn no_room(shown: &Path, needed: u64, room: u64) -> Fault {
    let message = format!(
        "the restore of {shown:?} needs {} MiB, and its disk has {} MiB even without the present data",
        needed.div_ceil(1 << 20),
        room >> 20,
    );
    let hint = "make room, or choose another node with `--node`";
    Fault::new(ErrorCode::NoSpace, message).with("hint", hint)
}

/// Reads and verifies the data of each file of a part.
fn read_all(snapshot: &Snapshot, destination: &Destination) -> Result<(), Fault> {
    let mut wanted = Vec::new();
    for step in Walk::of_part(snapshot, &destination.node)? {
        let Step::Leaf(_, node) = step? else { continue };
        if !node.is_file() {
            continue;
        }
        for piece in snapshot.pieces(&node)?.into_iter().filter(|piece| !piece.is_hole) {
            wanted.push((piece, ()));
            if wanted.len() >= PIECES_MAX {
                snapshot.read(std::mem::take(&mut wanted), |_, (), _| Ok(()))?;
            }
        }
    }
    snapshot.read(wanted, |_, (), _| Ok(()))
}
