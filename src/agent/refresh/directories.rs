//! Lists and reads the parts of a source, or their copies.

use super::entries::Slot;
use super::random;
use crate::parallel::{in_parallel, processors};
use crate::point::{
    CapturedFile, Excludes, ScratchDirectory, StampCheck, Stat, Tree, is_hole,
    may_have_stalled_write, open_directory,
};
use jaco_model::entity::{Part, PartKind};
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{EntryPath, Files, Kind, Listed, Metadata, OpenFile, Stamp};
use jaco_wire::agent::Place;
use rustix::fs::{CWD, FileType, SeekFrom, seek};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most threads that read. More would outrun the one thread of the receiver.
const THREADS_MAX: usize = 4;

const SECOND_NANOS: i128 = 1_000_000_000;

/// Open parts, in the order of their names.
pub(super) struct Directories {
    names: Vec<String>,
    roots: Vec<Root>,
    boot: Vec<u8>,
}

/// An open part.
pub(super) struct Root {
    part: Part,
    location: PathBuf,
    tree: Arc<Tree>,
}

impl Root {
    /// `work` is a new directory for the test of the file system, if there is one.
    pub(super) fn open(part: &Part, location: &Path, work: Option<&Path>) -> Result<Root, Fault> {
        let tree = Tree::of_part(part, location, work).map_err(unreadable)?;
        Ok(Root { part: part.clone(), location: location.to_owned(), tree: Arc::new(tree) })
    }

    /// Fails if the open directory is no longer the one at its path.
    fn check_in_place(&self) -> Result<(), Fault> {
        let identity = |stat: Stat| stat.identity();
        let present = Stat::at(CWD, self.location.as_os_str()).map(identity);
        let opened = Stat::at(&self.tree.root, self.tree.root_name()).map(identity);
        if present.is_ok() && present == opened {
            return Ok(());
        }
        let message = format!("{:?} was removed or replaced while it was copied", self.tree.path);
        Err(Fault::new(ErrorCode::Conflict, message))
    }
}

impl Directories {
    pub(super) fn of_source(places: &[Place], exclude: &[String]) -> Result<Directories, Fault> {
        let mut roots = Vec::new();
        for place in places {
            // A full disk is a reason to move, so the test must not be a condition.
            let work = ScratchDirectory::create(&place.work, "refresh").ok();
            let work = work.as_ref().map(ScratchDirectory::path);
            let excludes = Excludes::new(exclude, &place.part.target, &place.subpath)?;
            let tree = Tree::of_part(&place.part, &place.directory, work).map_err(unreadable)?;
            let tree = Arc::new(tree.without(excludes));
            roots.push(Root { part: place.part.clone(), location: place.directory.clone(), tree });
        }
        Directories::new(roots)
    }

    pub(super) fn new(mut roots: Vec<Root>) -> Result<Directories, Fault> {
        roots.sort_by(|one, other| one.tree.path.cmp(&other.tree.path));
        let names = roots.iter().map(|root| root.tree.path.display().to_string()).collect();
        // A crash can lose data and keep the stamp, so stamps of another boot are not trusted.
        let boot = match jaco_kit::boot_id() {
            Some(id) => id.into_bytes(),
            None => random::<32>()?.to_vec(),
        };
        Ok(Directories { names, roots, boot })
    }

    /// Begins a new count of the flushes, as each listing of all entries does.
    pub(super) fn reset_flush_counts(&self) {
        for root in &self.roots {
            root.tree.reset_flush_count();
        }
    }

    /// Returns the root directory of each part, or the directory of a single file.
    pub(super) fn root_files(&self) -> impl Iterator<Item = &File> {
        self.roots.iter().map(|root| &root.tree.root)
    }

    fn root_of(&self, path: &EntryPath) -> io::Result<&Root> {
        self.roots.get(path.part()).ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }

    /// Returns the name under which [`Directories::parent_of`] has an entry.
    pub(super) fn name_of<'a>(&'a self, path: &'a EntryPath) -> io::Result<&'a OsStr> {
        match path.name() {
            Some(name) => Ok(OsStr::from_bytes(name)),
            None => Ok(self.root_of(path)?.tree.root_name()),
        }
    }

    /// Gives the copy of a host path the type that its source has. A copy begins as a directory,
    /// because only the source can tell that the path is a single file.
    pub(super) fn create_root(&mut self, path: &EntryPath, kind: &Kind) -> io::Result<()> {
        let Root { part, location, tree } = self.root_of(path)?;
        if *kind == Kind::Directory && tree.is_directory() {
            return Ok(());
        }
        let (Some(above), Some(name), PartKind::Directory) =
            (location.parent(), location.file_name(), &part.kind)
        else {
            return Err(io::Error::other("a volume cannot be a single file"));
        };
        Slot { parent: &File::open(above)?, name }.create(kind)?;
        let reopened = Root::open(part, location, None);
        self.roots[path.part()] = reopened.map_err(|fault| io::Error::other(fault.message))?;
        Ok(())
    }

    /// Opens the directory that has an entry.
    pub(super) fn parent_of(&self, path: &EntryPath) -> io::Result<File> {
        match path.parent() {
            Some(parent) => self.directory(&parent),
            None => self.root_of(path)?.tree.root.try_clone(),
        }
    }

    /// Opens a directory name by name, through no link.
    pub(super) fn directory(&self, path: &EntryPath) -> io::Result<File> {
        let tree = &self.root_of(path)?.tree;
        if !tree.is_directory() {
            return Err(Errno::NOTDIR.into());
        }
        let mut directory = tree.root.try_clone()?;
        for name in path.names() {
            directory = match open_directory(&directory, OsStr::from_bytes(name)) {
                Err(Errno::LOOP) => return Err(Errno::NOTDIR.into()),
                inner => inner?,
            };
        }
        Ok(directory)
    }

    pub(super) fn stamp(&self, stat: &Stat) -> Stamp {
        Stamp::new(&self.boot, stat.identity(), stat.size, stat.mtime, stat.ctime)
    }

    /// Returns the position and the tree of a part.
    pub(super) fn tree_of(&self, part: &Part) -> Option<(u16, Arc<Tree>)> {
        let name = PathBuf::from(part.directory());
        let (position, root) = (0..).zip(&self.roots).find(|(_, root)| root.tree.path == name)?;
        Some((position, Arc::clone(&root.tree)))
    }

    pub(super) fn listed(&self, part: u16, tree: &Tree, entry: CapturedFile) -> Listed {
        let stat = entry.stat;
        Listed {
            path: entry_path(part, tree, &entry.path),
            kind: kind(&entry),
            size: if stat.is_file() { stat.size } else { 0 },
            data_bytes: if stat.is_file() { stat.data_bytes() } else { 0 },
            identity: stat.identity(),
            has_several_names: stat.links > 1,
            stamp: self.stamp(&stat),
            is_still: tree.is_still(&entry),
            is_settled: tree.is_settled(&entry),
            may_have_stalled_write: may_have_stalled_write(&stat),
            metadata: Metadata {
                mode: stat.mode & 0o7777,
                uid: stat.uid,
                gid: stat.gid,
                mtime_seconds: stat.mtime.div_euclid(SECOND_NANOS) as i64,
                mtime_nanos: stat.mtime.rem_euclid(SECOND_NANOS) as u32,
                xattrs: entry.xattrs.into(),
                is_allocated: stat.is_file() && stat.size > 0 && stat.data_bytes() == stat.size,
            },
        }
    }
}

fn entry_path(part: u16, tree: &Tree, path: &Path) -> EntryPath {
    let relative = tree.below_root(path).as_os_str().as_bytes();
    EntryPath::new(part, relative).expect("a walk has only plain names")
}

fn kind(entry: &CapturedFile) -> Kind {
    match entry.stat.kind() {
        FileType::Directory => Kind::Directory,
        FileType::Symlink => Kind::Symlink(entry.link.as_os_str().as_bytes().into()),
        FileType::Fifo => Kind::Fifo,
        FileType::BlockDevice => Kind::BlockDevice(entry.stat.special),
        FileType::CharacterDevice => Kind::CharacterDevice(entry.stat.special),
        _ => Kind::File,
    }
}

impl Files for Directories {
    fn parts(&self) -> &[String] {
        &self.names
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        for (part, root) in (0..).zip(&self.roots) {
            root.check_in_place()?;
            root.tree.reset_flush_count();
            for entry in root.tree.walk() {
                visit(self.listed(part, &root.tree, entry.map_err(unreadable)?))?;
            }
        }
        Ok(())
    }

    fn list_except(
        &self,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
        visit: &mut dyn FnMut(Listed) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        for (part, root) in (0..).zip(&self.roots) {
            root.check_in_place()?;
            if is_skipped(&EntryPath::root(part)) {
                continue;
            }
            let is_skipped = |path: &Path| is_skipped(&entry_path(part, &root.tree, path));
            for entry in root.tree.walk_except(&is_skipped) {
                visit(self.listed(part, &root.tree, entry.map_err(unreadable)?))?;
            }
        }
        Ok(())
    }

    fn changed(&self, entries: &[&Listed]) -> Result<Vec<EntryPath>, Fault> {
        self.roots.iter().try_for_each(Root::check_in_place)?;
        let mut checks = Vec::from_iter(self.roots.iter().map(|root| StampCheck::new(&root.tree)));
        let mut changed = Vec::new();
        for listed in entries {
            let relative = listed.path.relative();
            let stat = checks[listed.path.part()].stat(Path::new(OsStr::from_bytes(&relative)));
            let stat = stat.map_err(|error| {
                let message = format!("cannot examine {}: {error}", listed.path.shown(&self.names));
                Fault::new(ErrorCode::StorageFailed, message)
            })?;
            if stat.is_none_or(|stat| self.stamp(&stat) != listed.stamp) {
                changed.push(listed.path.clone());
            }
        }
        Ok(changed)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        let Some(Root { tree, .. }) = self.roots.get(path.part()) else { return Ok(None) };
        let path = tree.path.join(OsStr::from_bytes(&path.relative()));
        let Some((file, stat)) = tree.open_file(&path).map_err(unreadable)? else {
            return Ok(None);
        };
        let entry = CapturedFile { path, stat, ..CapturedFile::default() };
        Ok(Some(Box::new(Opened { directories: self, tree, file, entry })))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        let threads = processors().min(THREADS_MAX);
        in_parallel(threads, vec![(); threads], |()| work())
    }
}

/// A regular file, with its status when it was opened.
struct Opened<'a> {
    directories: &'a Directories,
    tree: &'a Tree,
    file: File,
    entry: CapturedFile,
}

impl Opened<'_> {
    fn failed(&self, error: impl Into<io::Error>) -> Fault {
        unreadable(crate::point::unreadable(&self.entry.path, error))
    }
}

impl OpenFile for Opened<'_> {
    fn stamp(&self) -> Result<Stamp, Fault> {
        let stat = Stat::of(&self.file).map_err(|error| self.failed(error))?;
        Ok(self.directories.stamp(&stat))
    }

    fn flush(&self) -> Result<bool, Fault> {
        if !self.tree.is_still(&self.entry) {
            return Ok(false);
        }
        // A buffered write sets the stamp before it copies its bytes. On ext4 and btrfs this call waits
        // for the lock of such a write, as a read does on XFS. Its result is of no interest.
        let _ = seek(&self.file, SeekFrom::Data(0));
        if self.tree.is_settled(&self.entry) {
            self.tree.flush(&self.file, &self.entry).map_err(unreadable)?;
        } else {
            self.file.sync_data().map_err(|error| self.failed(error))?;
        }
        Ok(true)
    }

    fn is_hole(&self, offset: u64, length: u64) -> bool {
        self.tree.has_holes(&self.entry) && is_hole(&self.file, offset, length as usize)
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Fault> {
        fill_from(&self.file, offset, buffer).map_err(|error| self.failed(error))
    }
}

/// Fills the buffer up to the end of the file, and returns the number of bytes.
pub(super) fn fill_from(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(length) => filled += length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Replaces the code and the advice of a tree's fault, which are those for a backup.
fn unreadable(fault: Fault) -> Fault {
    Fault::new(ErrorCode::StorageFailed, fault.message)
}
