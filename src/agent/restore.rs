//! Fills empty directories from a backup. `overwrite` empties those that are in use first.
//!
//! The restore of rustic_core panics at a failed write and ignores a failed chown, so it only
//! decodes here, and every error is fatal. Each entry is created anew, by one name, in the
//! descriptor of a directory that this restore has made or opened. So no link is ever followed.

mod files;
mod metadata;
mod overwrite;
mod owners;
mod room;

pub(crate) use overwrite::run as overwrite;

use crate::change;
use crate::daemon::Daemon;
use crate::snapshot::{Identity, Snapshot, Step, Walk};
use files::Files;
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::RestoreTask;
use rustic_core::repofile::{Node, NodeType};
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// The mode of an entry until it is complete.
const PRIVATE: Mode = Mode::RWXU;

/// One part of the backup, and its new directory.
struct Destination {
    /// As in [`jaco_model::entity::Part::directory`].
    name: String,
    node: Node,
    root: File,
    /// The paths that an overwrite has left in `root`. `None` for a new copy.
    kept: Option<BTreeSet<PathBuf>>,
}

impl Destination {
    /// Returns true for a path whose present entry takes the place of that in the backup.
    fn keeps(&self, path: &Path) -> bool {
        self.kept.as_ref().is_some_and(|kept| path.ancestors().any(|above| kept.contains(above)))
    }
}

pub(crate) fn run(daemon: &Daemon, task: &RestoreTask) -> Result<(), Fault> {
    change::run(&task.marks)?;
    let snapshot = Snapshot::open(daemon, &task.repository, &task.backup)?;
    let mut destinations = Vec::new();
    for (part, directory) in &task.places {
        let name = part.directory();
        let node = snapshot.find(&name)?;
        let root = open_empty(directory).map_err(failed("create", Path::new(&name)))?;
        destinations.push(Destination { name, node, root, kept: None });
    }
    room::check_all(&snapshot, &destinations)?;
    for destination in &destinations {
        fill(&snapshot, destination, task.id_shifts)?;
        fs::syncfs(&destination.root).map_err(failed("sync", Path::new(&destination.name)))?;
    }
    Ok(())
}

fn open_empty(directory: &Path) -> io::Result<File> {
    std::fs::create_dir_all(directory)?;
    let root = open_directory(fs::CWD, directory.as_os_str())?;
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

fn fill(
    snapshot: &Snapshot,
    destination: &Destination,
    (from, to): (IdShift, IdShift),
) -> Result<(), Fault> {
    let Destination { name, node, root, kept } = destination;
    let shown = |path: &Path| Path::new(name).join(path);
    let mut files = Files::new(snapshot, kept.is_none());
    let mut entered: Vec<File> = Vec::new();
    let mut first_names: BTreeMap<Identity, PathBuf> = BTreeMap::new();
    for step in Walk::below(snapshot, node)? {
        let parent = entered.last().unwrap_or(root);
        let mut step = step?;
        let (Step::Enter(path, node) | Step::Leaf(path, node) | Step::Leave(path, node)) =
            &mut step;
        if destination.keeps(path) {
            continue;
        }
        // Only the description says which ids the containers saw. Without it, the owners stay.
        if snapshot.is_described {
            owners::shift(node, from, to);
        }
        match step {
            Step::Enter(path, node) => {
                let made = match make_directory(parent, &node.name()) {
                    // It is a mount point, or has something that was kept.
                    Err(error) if error.kind() == ErrorKind::AlreadyExists && kept.is_some() => {
                        reuse_directory(parent, &node.name())
                    }
                    made => made,
                };
                entered.push(made.map_err(failed("create", &shown(&path)))?);
            }
            Step::Leaf(path, node) => {
                let identity = Identity::of(&node);
                if let Some(first) = identity.and_then(|it| first_names.get(&it)) {
                    link(root, first, parent, &node.name())
                        .map_err(failed("link", &shown(&path)))?;
                    continue;
                }
                if node.is_file() {
                    files.create(parent, shown(&path), node)?;
                } else {
                    make_special(parent, &node).map_err(failed("create", &shown(&path)))?;
                    metadata::apply_by_name(parent, &node, &shown(&path))?;
                }
                first_names.extend(identity.map(|it| (it, path)));
            }
            Step::Leave(path, node) => {
                if entered.is_empty() {
                    // Until its root is complete, nobody else can reach a file of the copy.
                    files.complete()?;
                }
                metadata::apply(parent, &node, &shown(&path))?;
                entered.pop();
            }
        }
    }
    Ok(())
}

fn make_directory(parent: &File, name: &OsStr) -> io::Result<File> {
    fs::mkdirat(parent, name, PRIVATE)?;
    open_directory(parent, name)
}

fn reuse_directory(parent: impl AsFd, name: &OsStr) -> io::Result<File> {
    let directory = open_directory(parent, name)?;
    metadata::reset(&directory)?;
    Ok(directory)
}

/// Gives the entry at `first`, below `root`, a further name.
fn link(root: &File, first: &Path, parent: &File, name: &OsStr) -> io::Result<()> {
    let mut names = first.iter();
    let first = names.next_back().unwrap_or_default();
    let directory = names.try_fold(root.try_clone()?, open_directory)?;
    Ok(fs::linkat(directory, first, parent, name, AtFlags::empty())?)
}

fn make_special(parent: &File, node: &Node) -> rustix::io::Result<()> {
    let (kind, device) = match node.node_type {
        NodeType::Dev { device } => (FileType::BlockDevice, device),
        NodeType::Chardev { device } => (FileType::CharacterDevice, device),
        NodeType::Fifo => (FileType::Fifo, 0),
        NodeType::Socket => (FileType::Socket, 0),
        _ => return fs::symlinkat(node.node_type.to_link(), parent, &*node.name()),
    };
    fs::mknodat(parent, &*node.name(), kind, PRIVATE, device)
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
