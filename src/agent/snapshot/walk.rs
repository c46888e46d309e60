//! Visits the entries of a backup depth first. It rejects names that would leave their directory.

use super::{Snapshot, invalid};
use crate::point::SPECIAL_BITS;
use jaco_model::Fault;
use rustic_core::repofile::Node;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The entries below a directory, with paths relative to it.
pub(crate) struct Walk<'a> {
    snapshot: &'a Snapshot,
    path: PathBuf,
    /// The entered directories, the innermost last.
    levels: Vec<Level>,
    single: Option<Node>,
    only: PathBuf,
}

struct Level {
    directory: Node,
    remaining: std::vec::IntoIter<Node>,
}

impl Level {
    fn of(snapshot: &Snapshot, directory: &Node) -> Result<Level, Fault> {
        let remaining = snapshot.entries(directory)?.into_iter();
        Ok(Level { directory: directory.clone(), remaining })
    }
}

/// An event of a [`Walk`].
pub(crate) enum Step {
    /// A directory, before its entries.
    Enter(PathBuf, Node),
    /// Anything but a directory.
    Leaf(PathBuf, Node),
    /// A directory, after its entries. The last one is that of the walk itself.
    Leave(PathBuf, Node),
}

impl<'a> Walk<'a> {
    pub(crate) fn below(snapshot: &'a Snapshot, directory: &Node) -> Result<Walk<'a>, Fault> {
        let levels = vec![Level::of(snapshot, directory)?];
        Ok(Walk { snapshot, path: PathBuf::new(), levels, single: None, only: PathBuf::new() })
    }

    /// Like [`Walk::below`], but a part that is a single file has one step, for that file.
    pub(crate) fn of_part(snapshot: &'a Snapshot, part: &Node) -> Result<Walk<'a>, Fault> {
        if !part.is_file() {
            return Walk::below(snapshot, part);
        }
        let single = Some(part.clone());
        Ok(Walk {
            snapshot,
            path: PathBuf::new(),
            levels: Vec::new(),
            single,
            only: PathBuf::new(),
        })
    }

    /// Visits only the entry at a relative path, the directories above it and all below it. No other
    /// directory is read.
    pub(crate) fn confined_to(self, only: &Path) -> Walk<'a> {
        Walk { only: only.to_owned(), ..self }
    }

    fn visit(&mut self, node: Node) -> Result<Step, Fault> {
        let name = node.name();
        let bytes = name.as_bytes();
        if matches!(bytes, b"" | b"." | b"..") || bytes.contains(&b'/') || bytes.contains(&0) {
            return Err(invalid(format_args!("it has an entry called {name:?}")));
        }
        let path = self.path.join(name);
        if !node.is_dir() {
            return Ok(Step::Leaf(path, node));
        }
        self.levels.push(Level::of(self.snapshot, &node)?);
        self.path.clone_from(&path);
        Ok(Step::Enter(path, node))
    }
}

impl Iterator for Walk<'_> {
    type Item = Result<Step, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(file) = self.single.take() {
            return Some(Ok(Step::Leaf(PathBuf::new(), file)));
        }
        let wanted = self.only.iter().nth(self.levels.len().checked_sub(1)?);
        let is_wanted = |node: &Node| wanted.is_none_or(|name| *node.name() == *name);
        if let Some(node) = self.levels.last_mut()?.remaining.find(is_wanted) {
            return Some(self.visit(node));
        }
        let step = Step::Leave(self.path.clone(), self.levels.pop()?.directory);
        self.path.pop();
        Some(Ok(step))
    }
}

/// The identity that the hard links of one file share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Identity {
    device: u64,
    inode: u64,
    /// With `capture: live`, two files may have had the same inode one after the other.
    content: [u8; 32],
}

impl Identity {
    /// Returns `None` for an entry with only one name.
    pub(crate) fn of(node: &Node) -> Option<Identity> {
        if node.meta.links <= 1 || node.meta.inode == 0 {
            return None;
        }
        let mut content = blake3::Hasher::new();
        content.update(node.node_type.to_string().as_bytes());
        for id in node.content.iter().flatten() {
            content.update(id.to_hex().as_bytes());
        }
        let content = content.finalize().into();
        Some(Identity { device: node.meta.device_id, inode: node.meta.inode, content })
    }
}

/// Returns the twelve permission bits of an entry.
pub(crate) fn permissions(node: &Node) -> u32 {
    // restic omits a mode of 0, and rustic_core the mode of a directory that it has made up.
    let is_made_up = node.is_dir() && node.meta.mtime.is_none();
    let mode = node.meta.mode.unwrap_or(if is_made_up { 0o755 } else { 0 });
    let special = SPECIAL_BITS.iter().filter(|(go, _)| mode & go != 0);
    special.fold(mode & 0o777, |all, (_, unix)| all | unix)
}
