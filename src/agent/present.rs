//! Visits the files that a directory has now, to measure, remove or date them. It follows no link.

use crate::point::{Stat, names, open_directory};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::Outcome;
use rustix::fs::{CWD, FileType};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;

/// An entry below the root of a visit.
pub(crate) struct Found<'a> {
    pub(crate) parent: &'a File,
    pub(crate) name: &'a OsStr,
    /// Relative to the root.
    pub(crate) path: &'a Path,
    pub(crate) stat: Stat,
}

impl Found<'_> {
    pub(crate) fn is_directory(&self) -> bool {
        self.stat.kind() == FileType::Directory
    }
}

/// Calls `visit` for each entry below `directory`, a directory after its entries. An entry for
/// which `is_skipped` is true is left out with all below it, and so is one that vanishes.
pub(crate) fn visit_below(
    directory: &File,
    path: &Path,
    is_skipped: &mut dyn FnMut(&Path) -> bool,
    visit: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for name in names(directory)? {
        let path = path.join(&name);
        if is_skipped(&path) {
            continue;
        }
        let stat = match Stat::at(directory, &name) {
            Err(Errno::NOENT) => continue,
            stat => stat?,
        };
        let found = Found { parent: directory, name: &name, path: &path, stat };
        if found.is_directory() {
            match open_directory(directory, &name) {
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => continue,
                inner => visit_below(&inner?, &path, is_skipped, visit)?,
            }
        }
        visit(&found)?;
    }
    Ok(())
}

/// Tells if a file has changed after `since`. A directory does not count, because it has no data
/// and its own rename changes it.
pub(crate) fn find_writes(directory: &Path, since: WallMs) -> Result<Outcome, Fault> {
    let since_ns = i128::from(since.0) * 1_000_000;
    let mut is_written = false;
    let own =
        Stat::at(CWD, directory.as_os_str()).map_err(|error| unreadable_copy(error.into()))?;
    if own.is_file() {
        // The rename that has retired a single file has set its ctime.
        is_written = own.mtime > since_ns;
    } else {
        let mut note = |found: &Found<'_>| {
            is_written |= !found.is_directory() && found.stat.ctime > since_ns;
            Ok(())
        };
        let root = open_directory(CWD, directory.as_os_str());
        let root = root.map_err(|error| unreadable_copy(error.into()))?;
        visit_below(&root, Path::new(""), &mut |_| false, &mut note).map_err(unreadable_copy)?;
    }
    Ok(if is_written { Outcome::Written } else { Outcome::Done })
}

fn unreadable_copy(error: io::Error) -> Fault {
    Fault::new(ErrorCode::StorageFailed, format!("cannot read a copy: {error}"))
}
