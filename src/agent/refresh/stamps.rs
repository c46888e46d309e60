//! Finds the entries of an earlier listing that have changed, with about one system call for each.
//!
//! Unlike a listing, it reads no directory, link or attribute. A change of those changes a stamp too.

use super::directories::Directories;
use crate::point::{Stat, open_directory};
use jaco_refresh::{EntryPath, Listed};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;

/// Examines entries in the order of their paths, so that it opens each directory once.
pub(super) struct StampCheck<'a> {
    directories: &'a Directories,
    /// The directories above the last entry, the root first.
    open: Vec<(EntryPath, File)>,
}

impl StampCheck<'_> {
    pub(super) fn new(directories: &Directories) -> StampCheck<'_> {
        StampCheck { directories, open: Vec::new() }
    }

    pub(super) fn has_changed(&mut self, listed: &Listed) -> io::Result<bool> {
        match self.stat(&listed.path) {
            Ok(stat) => Ok(self.directories.stamp(&stat) != listed.stamp),
            Err(error) if is_gone(&error) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn stat(&mut self, path: &EntryPath) -> io::Result<Stat> {
        let name = self.directories.name_of(path)?;
        let stat = match path.parent() {
            Some(parent) => Stat::at(self.enter(&parent)?, name),
            None => Stat::at(self.directories.parent_of(path)?, name),
        };
        Ok(stat?)
    }

    /// Opens a directory name by name, through no link.
    fn enter(&mut self, directory: &EntryPath) -> io::Result<&File> {
        while self.open.last().is_some_and(|(above, _)| !directory.is_within(above)) {
            self.open.pop();
        }
        let deepest = self.open.last().map(|(path, _)| path);
        let unopened = directory.ancestors().take_while(|path| Some(path) != deepest);
        for path in Vec::from_iter(unopened).into_iter().rev() {
            let file = match self.open.last().zip(path.name()) {
                Some(((_, parent), name)) => open_directory(parent, OsStr::from_bytes(name))?,
                None => self.directories.directory(&path)?,
            };
            self.open.push((path, file));
        }
        let (_, file) = self.open.last().expect("the directory was open, or has been opened");
        Ok(file)
    }
}

/// Returns true if the entry was removed, or a directory above it was replaced by something else.
fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}
