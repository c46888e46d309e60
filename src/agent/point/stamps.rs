//! Examines the entries of an earlier listing again, with about one system call for each.
//!
//! Unlike a listing, it reads no directory, link or attribute. A change of those changes a stamp too.

use super::{Stat, Tree, open_directory};
use rustix::io::{Errno, Result as SystemResult};
use std::ffi::OsString;
use std::fs::File;
use std::path::Path;

/// Examines entries of one part in the order of their paths, so that it opens each directory once.
pub(crate) struct StampCheck<'a> {
    tree: &'a Tree,
    /// The directories between the root and the last entry, each with its name.
    open: Vec<(OsString, File)>,
}

impl StampCheck<'_> {
    pub(crate) fn new(tree: &Tree) -> StampCheck<'_> {
        StampCheck { tree, open: Vec::new() }
    }

    /// Returns the status of the entry at a path below the root. Returns `None` if the entry was
    /// removed, or a directory above it was replaced by something else.
    pub(crate) fn stat(&mut self, below_root: &Path) -> SystemResult<Option<Stat>> {
        let stat = match below_root.parent().zip(below_root.file_name()) {
            Some((directory, name)) => {
                self.enter(directory).and_then(|parent| Stat::at(parent, name))
            }
            None => Stat::at(&self.tree.root, self.tree.root_name()),
        };
        match stat {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            stat => stat.map(Some),
        }
    }

    /// Opens a directory name by name, through no link.
    fn enter(&mut self, directory: &Path) -> SystemResult<&File> {
        let pairs = self.open.iter().zip(directory);
        let n_shared = pairs.take_while(|((open, _), name)| open == name).count();
        self.open.truncate(n_shared);
        for name in directory.iter().skip(n_shared) {
            let file = open_directory(self.deepest(), name)?;
            self.open.push((name.to_owned(), file));
        }
        Ok(self.deepest())
    }

    fn deepest(&self) -> &File {
        self.open.last().map_or(&self.tree.root, |(_, file)| file)
    }
}
