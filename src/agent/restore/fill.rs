//! Creates the entries of one part in its directory, in the order of the backup's tree.

use super::files::Files;
use super::{Destination, PRIVATE, failed, metadata, open_directory};
use crate::snapshot::{Identity, Snapshot, Step};
use jaco_model::Fault;
use jaco_wire::agent::IdShifts;
use rustic_core::repofile::{Node, NodeType};
use rustix::fs::{self, AtFlags, FileType};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Writes all entries of a part, and does not sync them.
pub(super) fn fill(
    snapshot: &Snapshot,
    destination: &Destination,
    id_shifts: IdShifts,
) -> Result<(), Fault> {
    let mut filler = Filler {
        destination,
        files: Files::new(snapshot, destination.kept.is_none()),
        entered: Vec::new(),
        first_names: BTreeMap::new(),
    };
    let mut perform = |mut step: Step| -> Result<(), Fault> {
        let (Step::Enter(path, node) | Step::Leaf(path, node) | Step::Leave(path, node)) =
            &mut step;
        if destination.keeps(path) {
            return Ok(());
        }
        // Only the description says which ids the containers saw. Without it, the owners stay.
        if snapshot.is_described {
            metadata::shift(node, id_shifts);
        }
        match step {
            Step::Enter(path, node) => filler.enter(&path, &node),
            Step::Leaf(path, node) => filler.create(path, node),
            Step::Leave(path, node) => filler.leave(&path, &node),
        }
    };
    destination.nesting.first_steps().into_iter().try_for_each(&mut perform)?;
    for step in destination.walk(snapshot)? {
        destination.nesting.steps_for(step?).into_iter().try_for_each(&mut perform)?;
    }
    // A single file has no directory whose end would complete it.
    filler.files.complete()
}

/// The progress of a walk through a destination.
struct Filler<'a> {
    destination: &'a Destination,
    files: Files<'a>,
    /// The open directories below the root, the innermost last.
    entered: Vec<File>,
    /// The path at which each file with hard links was created.
    first_names: BTreeMap<Identity, PathBuf>,
}

impl Filler<'_> {
    fn enter(&mut self, path: &Path, node: &Node) -> Result<(), Fault> {
        let parent = self.entered.last().unwrap_or(&self.destination.root);
        let is_overwrite = self.destination.kept.is_some();
        let made = match make_directory(parent, &node.name()) {
            // It is a mount point or a subvolume, or has something that was kept.
            Err(error) if error.kind() == ErrorKind::AlreadyExists && is_overwrite => {
                reuse_directory(parent, &node.name())
            }
            made => made,
        };
        self.entered.push(made.map_err(failed("create", &self.shown(path)))?);
        Ok(())
    }

    /// Creates anything but a directory.
    fn create(&mut self, path: PathBuf, node: Node) -> Result<(), Fault> {
        let root = &self.destination.root;
        let parent = self.entered.last().unwrap_or(root);
        let shown = self.shown(&path);
        let identity = Identity::of(&node);
        if let Some(first) = identity.and_then(|identity| self.first_names.get(&identity)) {
            return link(root, first, parent, &node.name()).map_err(failed("link", &shown));
        }
        if node.is_file() {
            self.files.create(parent, shown, node)?;
        } else {
            make_special(parent, &node).map_err(failed("create", &shown))?;
            metadata::apply_by_name(parent, &node, &shown)?;
        }
        if let Some(identity) = identity {
            self.first_names.insert(identity, path);
        }
        Ok(())
    }

    /// Gives the innermost directory its metadata. The root is left last.
    fn leave(&mut self, path: &Path, node: &Node) -> Result<(), Fault> {
        let shown = self.shown(path);
        if let Some(directory) = self.entered.pop() {
            return metadata::apply(&directory, node, &shown);
        }
        // Until its root is complete, nobody else can reach a file of the copy.
        self.files.complete()?;
        metadata::apply(&self.destination.root, node, &shown)
    }

    /// Returns the path in the backup, which errors name.
    fn shown(&self, path: &Path) -> PathBuf {
        Path::new(&self.destination.name).join(path)
    }
}

fn make_directory(parent: &File, name: &OsStr) -> io::Result<File> {
    fs::mkdirat(parent, name, PRIVATE)?;
    open_directory(parent, name)
}

fn reuse_directory(parent: &File, name: &OsStr) -> io::Result<File> {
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
