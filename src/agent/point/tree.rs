//! The files of one part. No path below its root is resolved through a link.

use super::exclude::Excludes;
use super::trust::Trust;
use super::walk::Walk;
use super::{CapturedFile, StampCheck, Stat, is_needed_by_postgres, unreadable};
use jaco_model::Fault;
use jaco_model::entity::{Part, PartKind};
use jaco_postgres::files::CONTROL;
use jaco_wire::agent::{BackUpTask, Place};
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An open volume or host path.
#[derive(Debug)]
pub(crate) struct Tree {
    /// Its directory in the backup, with which the paths of its entries begin.
    pub(crate) path: PathBuf,
    pub(crate) root: File,
    /// The name of a host path that is no directory. `root` is then the directory above it.
    single: Option<OsString>,
    excludes: Excludes,
    /// The paths in a backup of further directories that it lacks, among which may be its root.
    omitted: Vec<PathBuf>,
    /// A relative pattern may omit a whole data directory, as a service with a dump does on purpose.
    may_omit_database: bool,
    trust: Trust,
}

impl Tree {
    /// `work` is an existing directory for the test of the file system.
    pub(super) fn open(place: &Place, task: &BackUpTask, work: &Path) -> Result<Tree, Fault> {
        let whole = Tree::of_part(&place.part, &place.directory, Some(work))?;
        let exclude = task.exclude_of(&place.part);
        let excludes = Excludes::new(&exclude, &place.part.target, &place.subpath)?;
        Ok(Tree { excludes, may_omit_database: task.contents.members.is_empty(), ..whole })
    }

    /// Opens all of a part, which is at `location`. `work` is as in [`Tree::open`], if there is such
    /// a directory.
    pub(crate) fn of_part(
        part: &Part,
        location: &Path,
        work: Option<&Path>,
    ) -> Result<Tree, Fault> {
        let path = PathBuf::from(part.directory());
        let mut root = open_directory(CWD, location.as_os_str());
        let mut single = None;
        if part.kind == PartKind::Directory
            && matches!(root, Err(Errno::NOTDIR))
            && let Some((above, name)) = location.parent().zip(location.file_name())
        {
            root = open_directory(CWD, above.as_os_str());
            single = Some(name.to_owned());
        }
        let root = root.map_err(|error| unreadable(&path, error))?;
        let trust = Trust::of(&root, work).map_err(|error| unreadable(&path, error))?;
        let excludes = Excludes::default();
        let omitted = Vec::new();
        Ok(Tree { path, root, single, excludes, omitted, may_omit_database: false, trust })
    }

    pub(crate) fn without(self, excludes: Excludes) -> Tree {
        Tree { excludes, ..self }
    }

    pub(super) fn omitting(self, directories: &[PathBuf]) -> Tree {
        Tree { omitted: directories.to_vec(), ..self }
    }

    pub(super) fn omits(&self, path: &Path) -> bool {
        self.omitted.iter().any(|directory| directory == path)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.single.is_none()
    }

    /// Returns the name under which [`Tree::root`] has the part itself.
    pub(crate) fn root_name(&self) -> &OsStr {
        self.single.as_deref().unwrap_or(OsStr::new("."))
    }

    /// Returns the root and all below it, each directory before its entries, and these by name.
    pub(crate) fn walk(
        self: &Arc<Tree>,
    ) -> impl Iterator<Item = Result<CapturedFile, Fault>> + use<> {
        Walk::new(self.clone())
    }

    /// Like [`Tree::walk`], but omits the skipped entries and all below them.
    pub(crate) fn walk_except<'a>(
        self: &Arc<Tree>,
        is_skipped: &'a dyn Fn(&Path) -> bool,
    ) -> impl Iterator<Item = Result<CapturedFile, Fault>> + use<'a> {
        let mut walk = Walk::new(self.clone());
        std::iter::from_fn(move || walk.advance(is_skipped).transpose())
    }

    /// Returns the paths of those entries of an earlier listing that are gone, or have another stamp.
    pub(super) fn changed(&self, entries: &[&CapturedFile]) -> Result<Vec<PathBuf>, Fault> {
        let mut check = StampCheck::new(self);
        let mut changed = Vec::new();
        for CapturedFile { path, stat, .. } in entries {
            let present = check.stat(self.below_root(path));
            let present = present.map_err(|error| unreadable(path, error))?;
            if present.is_none_or(|present| !present.has_stamp_of(stat)) {
                changed.push(path.clone());
            }
        }
        Ok(changed)
    }

    pub(crate) fn is_excluded(&self, path: &Path) -> bool {
        self.excludes.matches(self.below_root(path), |entry| {
            is_needed_by_postgres(entry, |directory| {
                let is_meant = self.may_omit_database && directory == entry;
                !is_meant && self.may_be_data_directory(directory)
            })
        })
    }

    fn may_be_data_directory(&self, directory: &Path) -> bool {
        let opened = self.open_entry(&self.path.join(directory).join(CONTROL));
        // A pattern must still omit a directory that the agent may not read.
        !matches!(opened, Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ACCESS))
    }

    /// Opens the regular file that is at this path now, if any.
    pub(crate) fn open_file(&self, path: &Path) -> Result<Option<(File, Stat)>, Fault> {
        let opened = unless_gone(self.open_entry(path), path)?;
        Ok(opened.filter(|(_, stat)| stat.is_file()))
    }

    fn open_entry(&self, path: &Path) -> rustix::io::Result<(File, Stat)> {
        let mut names = self.below_root(path).iter();
        let name = match (names.next_back(), &self.single) {
            // The other files in the directory of a single file are no part of it.
            (Some(_), Some(_)) => return Err(Errno::NOTDIR),
            (Some(name), None) => name,
            (None, _) => self.root_name(),
        };
        let mut parent = None;
        for directory in names {
            parent = Some(open_directory(parent.as_ref().unwrap_or(&self.root), directory)?);
        }
        // It may have become a FIFO, which would block.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = openat(parent.as_ref().unwrap_or(&self.root), name, flags, Mode::empty())?;
        let stat = Stat::of(&file)?;
        Ok((file.into(), stat))
    }

    /// Notes a directory that a walk has opened, because another file system may begin there.
    pub(super) fn enter(&self, directory: &File, entry: &CapturedFile) -> Result<(), Fault> {
        self.trust.enter(directory, &entry.stat).map_err(|error| unreadable(&entry.path, error))
    }

    /// Returns true if the stamp is trusted for a read that follows [`Tree::flush`].
    pub(crate) fn is_settled(&self, entry: &CapturedFile) -> bool {
        self.trust.is_settled(&entry.stat)
    }

    /// Returns true if each write that begins after a flush changes the stamp.
    pub(crate) fn is_still(&self, entry: &CapturedFile) -> bool {
        self.trust.is_still(&entry.stat)
    }

    pub(crate) fn reset_flush_count(&self) {
        self.trust.reset_flush_count();
    }

    pub(crate) fn has_holes(&self, entry: &CapturedFile) -> bool {
        self.trust.has_holes(&entry.stat)
    }

    pub(crate) fn flush(&self, file: &File, entry: &CapturedFile) -> Result<(), Fault> {
        self.trust.flush(file, &entry.stat).map_err(|error| unreadable(&entry.path, error))
    }

    /// Opens and flushes a settled file. Returns `None` if its stamp has changed.
    pub(crate) fn open_settled(&self, entry: &CapturedFile) -> Result<Option<File>, Fault> {
        let Some((file, stat)) = self.open_file(&entry.path)? else { return Ok(None) };
        if !stat.has_stamp_of(&entry.stat) {
            return Ok(None);
        }
        self.flush(&file, entry)?;
        Ok(Some(file))
    }

    pub(crate) fn below_root<'a>(&self, path: &'a Path) -> &'a Path {
        path.strip_prefix(&self.path).expect("the path is of this tree")
    }
}

pub(crate) fn open_directory(parent: impl AsFd, name: &OsStr) -> rustix::io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(parent, name, flags, Mode::empty()).map(File::from)
}

/// Returns `None` if the service has removed the file, or replaced it by one of another type.
pub(super) fn unless_gone<T>(
    result: rustix::io::Result<T>,
    path: &Path,
) -> Result<Option<T>, Fault> {
    match result {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO) => Ok(None),
        result => result.map(Some).map_err(|error| unreadable(path, error)),
    }
}
