//! Fills empty directories from a backup. `overwrite` empties those that are in use first.
//!
//! The restore of rustic_core panics at a failed write and ignores a failed chown, so it only
//! decodes here, and every error is fatal. Each entry is created anew, by one name, in the
//! descriptor of a directory that this restore has made or opened. So no link is ever followed.

mod base_backup;
mod cut;
mod extract;
mod files;
mod fill;
mod metadata;
mod overwrite;
mod room;

pub(crate) use extract::run as extract;
pub(crate) use overwrite::run as overwrite;

use crate::daemon::Daemon;
use crate::snapshot::{Snapshot, Walk};
use crate::{change, refresh};
use base_backup::Nesting;
use cut::Cut;
use fill::fill;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{IdShifts, RestoreTask, RestoredPlace};
use rustic_core::repofile::Node;
use rustix::fs::{self, Mode, OFlags};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// The mode of an entry until it is complete.
const PRIVATE: Mode = Mode::RWXU;

/// One part of the backup, and its new place.
struct Destination {
    /// As in [`jaco_model::entity::Part::directory`].
    name: String,
    /// A single file has the name that it gets in `root`.
    node: Node,
    nesting: Nesting,
    /// The directory of the part, or that in which a single file is created.
    root: File,
    /// The paths that an overwrite has left in `root`. `None` for a new copy.
    kept: Option<BTreeSet<PathBuf>>,
    /// As in [`Walk::confined_to`].
    only: PathBuf,
}

impl Destination {
    /// Prepares the restore of a part to `location`. `open` opens the directory of one that is no
    /// single file.
    fn new(
        snapshot: &Snapshot,
        saved: &Part,
        location: &Path,
        pgdata: Option<&Path>,
        open: fn(&Path) -> io::Result<File>,
    ) -> Result<Destination, Fault> {
        let name = saved.directory();
        let node = snapshot.find(&name)?;
        let nesting = Nesting::of(snapshot, &node, pgdata)?;
        Destination::at(name, node, nesting, location, open)
    }

    /// Like [`Destination::new`], for any directory or file of the backup.
    fn at(
        name: String,
        mut node: Node,
        nesting: Nesting,
        location: &Path,
        open: fn(&Path) -> io::Result<File>,
    ) -> Result<Destination, Fault> {
        let root = match location.parent().zip(location.file_name()) {
            Some((above, file_name)) if node.is_file() => {
                let renamed = Node::new_node(file_name, node.node_type, node.meta);
                node = Node { content: node.content, ..renamed };
                open_or_create(above)
            }
            Some(_) | None => open(location),
        };
        let root = root.map_err(failed("create", Path::new(&name)))?;
        Ok(Destination { name, node, nesting, root, kept: None, only: PathBuf::new() })
    }

    fn walk<'a>(&self, snapshot: &'a Snapshot) -> Result<Walk<'a>, Fault> {
        Ok(Walk::of_part(snapshot, &self.node)?.confined_to(&self.only))
    }

    /// Returns true for a path whose present entry takes the place of that in the backup.
    fn keeps(&self, path: &Path) -> bool {
        self.kept.as_ref().is_some_and(|kept| path.ancestors().any(|above| kept.contains(above)))
    }
}

pub(crate) fn run(daemon: &Daemon, task: &RestoreTask) -> Result<(), Fault> {
    change::run(&task.marks)?;
    let mut snapshot = Snapshot::open(daemon, &task.repository, &task.backup)?;
    let restored = Vec::from_iter(task.places.iter().map(|place| place.saved.directory()));
    let cut = Cut::prepare(&mut snapshot, &task.backup, task.replay.as_ref(), &restored)?;
    let mut destinations = Vec::new();
    for RestoredPlace { saved, directory, pgdata } in &task.places {
        let pgdata = pgdata.as_deref();
        destinations.push(Destination::new(&snapshot, saved, directory, pgdata, open_empty)?);
    }
    room::check_all(&snapshot, &destinations)?;
    let places = task.places.iter().map(|place| (place.saved.clone(), place.directory.clone()));
    let destinations = Vec::from_iter(&destinations);
    fill_durably(&snapshot, cut.as_ref(), &destinations, &Vec::from_iter(places), task.id_shifts)
}

/// Fills the copies on which services will start. `places` has the directory of each.
fn fill_durably(
    snapshot: &Snapshot,
    cut: Option<&Cut>,
    destinations: &[&Destination],
    places: &[(Part, PathBuf)],
    id_shifts: IdShifts,
) -> Result<(), Fault> {
    for destination in destinations {
        fill(snapshot, destination, id_shifts)?;
    }
    if let Some(cut) = cut {
        cut.apply(destinations)?;
        refresh::request_timeline_after(places, Path::new(&cut.wal.data), cut.last_timeline)?;
    }
    for destination in destinations {
        fs::syncfs(&destination.root).map_err(failed("sync", Path::new(&destination.name)))?;
    }
    Ok(())
}

fn open_or_create(directory: &Path) -> io::Result<File> {
    std::fs::create_dir_all(directory)?;
    open_directory(fs::CWD, directory.as_os_str())
}

fn open_empty(directory: &Path) -> io::Result<File> {
    let root = open_or_create(directory)?;
    if std::fs::read_dir(directory)?.next().is_some() {
        return Err(io::Error::other("its new directory is not empty"));
    }
    metadata::reset(&root)?;
    Ok(root)
}

fn open_directory(parent: impl AsFd, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(fs::openat(parent, name, flags, Mode::empty())?.into())
}

/// Returns the conversion of an error of `verb` on the entry with that path in the backup.
fn failed<E: Into<io::Error>>(verb: &str, path: &Path) -> impl FnOnce(E) -> Fault {
    move |error| {
        let error = error.into();
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::RestoreFailed };
        Fault::new(code, format!("cannot {verb} {path:?}: {error}"))
    }
}
