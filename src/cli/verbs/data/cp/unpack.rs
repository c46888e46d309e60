//! Unpacks the archive of a download.
//!
//! Everything is first written into a new private directory, and renamed into place once the archive
//! is whole. Each entry must lie in a directory of the same archive, so none is written through a
//! link.

use super::archive::{SET_ID, for_each_entry, leaves_destination, naming, relative};
use jaco_endpoints::CopySource;
use jaco_endpoints::frame::READ_SIZE;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use tar::{Entry, EntryType, Header};

/// Unpacks the archive of `source` as `target`, or into it if that is a directory already. Returns
/// the pipes and devices, which are left out.
pub(super) fn unpack(
    input: &mut dyn Read,
    source: &CopySource,
    target: &Path,
    keeps_owners: bool,
) -> io::Result<Vec<PathBuf>> {
    let is_merged = target.symlink_metadata().is_ok_and(|found| found.is_dir());
    let staging = Staging::new(if is_merged { target } else { parent(target) })?;
    let mut tree = Tree {
        root: staging.0.join("new"),
        top_length: usize::from(*source != CopySource::Contents),
        keeps_owners,
        directories: BTreeMap::new(),
        skipped: Vec::new(),
    };
    for_each_entry(input, |name, entry| {
        let name = tree.below_top(name);
        tree.add(&name, entry).map_err(naming(&join(target, &name)))
    })?;
    let mut moves = Vec::new();
    tree.plan_moves(PathBuf::new(), target, &mut moves)?;
    for name in moves {
        let to = join(target, &name);
        fs::rename(join(&tree.root, &name), &to).map_err(naming(&to))?;
    }
    // Children first, while their directory can still be entered.
    for (name, attributes) in tree.directories.iter().rev() {
        let path = join(target, name);
        attributes.apply(&path).map_err(naming(&path))?;
    }
    Ok(tree.skipped)
}

/// Returns the directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Like [`Path::join`], but an empty name adds no slash.
fn join(base: &Path, name: &Path) -> PathBuf {
    base.components().chain(name.components()).collect()
}

/// A private directory that is removed when dropped.
struct Staging(PathBuf);

impl Staging {
    fn new(parent: &Path) -> io::Result<Staging> {
        let mut number = 0;
        loop {
            let path = parent.join(format!(".jaco-cp-{number}"));
            match DirBuilder::new().mode(0o700).create(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                made => return made.map(|()| Staging(path)).map_err(naming(parent)),
            }
        }
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The outcome of the copy matters more than a leftover with a hidden name.
        let _removed = fs::remove_dir_all(&self.0);
    }
}

/// The unpacked entries. Names are relative to `root`, whose own name is empty.
struct Tree {
    root: PathBuf,
    /// The number of components of the source's own name in the archive.
    top_length: usize,
    keeps_owners: bool,
    /// Directories get their attributes last, because their mode may forbid writing.
    directories: BTreeMap<PathBuf, Attributes>,
    skipped: Vec<PathBuf>,
}

impl Tree {
    fn below_top(&self, name: &Path) -> PathBuf {
        name.components().skip(self.top_length).collect()
    }

    /// Returns the path of an entry, unless that is outside the archive's own directories.
    fn path(&self, name: &Path) -> io::Result<PathBuf> {
        match name.parent() {
            Some(parent) if !self.directories.contains_key(parent) => Err(leaves_destination(name)),
            _ => Ok(join(&self.root, name)),
        }
    }

    /// Creates an entry. Each of the calls fails if its path exists, also as a link.
    fn add(&mut self, name: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let path = self.path(name)?;
        let attributes = Attributes::of(entry.header(), self.keeps_owners)?;
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        match entry.header().entry_type() {
            EntryType::Directory => {
                self.directories.insert(name.to_owned(), attributes);
                return DirBuilder::new().mode(0o700).create(path);
            }
            EntryType::Link => {
                let first = self.below_top(&relative(&link)?);
                if !self.skipped.contains(&first) {
                    return fs::hard_link(self.path(&first)?, path);
                }
            }
            EntryType::Regular => {
                let size = entry.size().min(READ_SIZE as u64) as usize;
                io::copy(
                    &mut BufReader::with_capacity(size, entry),
                    &mut File::create_new(&path)?,
                )?;
                return attributes.apply(&path);
            }
            EntryType::Symlink => {
                return symlink(link, &path).and_then(|()| attributes.apply(&path));
            }
            _ if path == self.root => {
                return Err(io::Error::other("the source is a pipe or device"));
            }
            _ => {}
        }
        self.skipped.push(name.to_owned());
        Ok(())
    }

    /// Lists the renames that merge `name` into `target`, so that a conflict is found before the first
    /// of them. Directories that exist keep their attributes.
    fn plan_moves(
        &mut self,
        name: PathBuf,
        target: &Path,
        moves: &mut Vec<PathBuf>,
    ) -> io::Result<()> {
        let to = join(target, &name);
        let found = match to.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found.map_err(naming(&to))?),
        };
        let conflict = |text| Err(naming(&to)(io::Error::other(text)));
        match (self.directories.contains_key(&name), found) {
            (true, Some(found)) if found.is_dir() => {
                self.directories.remove(&name);
                for child in fs::read_dir(join(&self.root, &name))? {
                    self.plan_moves(name.join(child?.file_name()), target, moves)?;
                }
            }
            (true, Some(found)) if found.is_symlink() => {
                return conflict("it is a link, and nothing is written through links");
            }
            (true, Some(_)) => return conflict("a directory cannot replace this file"),
            (false, Some(found)) if found.is_dir() => {
                return conflict("a file cannot replace this directory");
            }
            (false, Some(found)) if !found.is_file() && !found.is_symlink() => {
                return conflict("a file cannot replace this pipe, socket or device");
            }
            _ => moves.push(name),
        }
        Ok(())
    }
}

struct Attributes {
    owner: Option<(u32, u32)>,
    /// A link has none.
    mode: Option<u32>,
    modified: Timespec,
}

impl Attributes {
    fn of(header: &Header, keeps_owners: bool) -> io::Result<Attributes> {
        let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
        let owner = (id(header.uid()?)?, id(header.gid()?)?);
        let seconds = header.mtime()?.try_into().unwrap_or_default();
        Ok(Attributes {
            owner: keeps_owners.then_some(owner),
            mode: (!header.entry_type().is_symlink()).then_some(header.mode()? & 0o7777),
            modified: Timespec { tv_sec: seconds, tv_nsec: 0 },
        })
    }

    fn apply(&self, path: &Path) -> io::Result<()> {
        // As with `cp -a`, a user who may not give files away keeps them.
        let has_owner =
            self.owner.is_some_and(|(uid, gid)| lchown(path, Some(uid), Some(gid)).is_ok());
        if let Some(mode) = self.mode {
            // On a file of another owner these bits would grant that owner's rights.
            let mode = if has_owner || path.is_dir() { mode } else { mode & !SET_ID };
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        let times = Timestamps { last_access: self.modified, last_modification: self.modified };
        Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}
