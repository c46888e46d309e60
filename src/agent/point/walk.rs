//! Lists a part in the order of a restic tree. Only the open directories are in memory.

use super::tree::{Tree, open_directory, unless_gone};
use super::{CapturedFile, Stat, unreadable};
use jaco_model::Fault;
use rustix::fs::{Dir, FileType, lgetxattr, llistxattr, llistxattr_query, readlinkat};
use rustix::io::{Errno, Result as SystemResult};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Linux's limit for the names of a file's attributes, and for each value.
const XATTR_BYTES_MAX: usize = 64 << 10;

/// The label belongs to the host's policy. Another host assigns its own, or cannot store one.
const SELINUX_LABEL: &str = "security.selinux";

/// XFS shows each ACL to an administrator a second time, under a name with this beginning.
const XFS_ACL_PREFIX: &str = "trusted.SGI_ACL_";

/// An iterator over entries. It omits sockets, which are useless without their process.
pub(super) struct Walk {
    tree: Arc<Tree>,
    has_begun: bool,
    open: Vec<Directory>,
}

struct Directory {
    file: File,
    path: PathBuf,
    names: std::vec::IntoIter<OsString>,
}

impl Walk {
    pub(super) fn new(tree: Arc<Tree>) -> Walk {
        Walk { tree, has_begun: false, open: Vec::new() }
    }

    /// Returns the next entry, but examines no skipped one below the root.
    pub(super) fn advance(
        &mut self,
        is_skipped: &dyn Fn(&Path) -> bool,
    ) -> Result<Option<CapturedFile>, Fault> {
        if !self.has_begun {
            self.has_begun = true;
            return self.visit_root();
        }
        while let Some(parent) = self.open.last_mut() {
            let Some(name) = parent.names.next() else {
                self.open.pop();
                continue;
            };
            let path = parent.path.join(&name);
            if is_skipped(&path) || self.tree.omits(&path) || self.tree.is_excluded(&path) {
                continue;
            }
            let visited = unless_gone(visit(&parent.file, &name, &path), &path)?;
            let Some((entry, directory)) = visited else { continue };
            if let Some(directory) = directory {
                self.tree.enter(&directory.file, &entry)?;
                self.open.push(directory);
            }
            if entry.stat.kind() != FileType::Socket {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn visit_root(&mut self) -> Result<Option<CapturedFile>, Fault> {
        if self.tree.omits(&self.tree.path) {
            return Ok(None);
        }
        let root = visit(&self.tree.root, self.tree.root_name(), &self.tree.path);
        let (entry, directory) = root.map_err(|error| unreadable(&self.tree.path, error))?;
        if entry.stat.kind() == FileType::Socket {
            return Ok(None);
        }
        self.open.extend(directory);
        Ok(Some(entry))
    }
}

impl Iterator for Walk {
    type Item = Result<CapturedFile, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance(&|_| false).transpose()
    }
}

fn visit(
    parent: &File,
    name: &OsStr,
    path: &Path,
) -> SystemResult<(CapturedFile, Option<Directory>)> {
    let stat = Stat::at(parent, name)?;
    let mut entry = CapturedFile {
        path: path.to_owned(),
        stat,
        link: PathBuf::new(),
        xattrs: xattrs(parent, name)?,
    };
    let mut directory = None;
    if stat.kind() == FileType::Symlink {
        let link = match readlinkat(parent, name, Vec::new()) {
            // The name is no link any more.
            Err(Errno::INVAL) => return Err(Errno::NOENT),
            link => link?,
        };
        entry.link = OsString::from_vec(link.into_bytes()).into();
    } else if stat.kind() == FileType::Directory {
        let file = open_directory(parent, name)?;
        directory = Some(Directory { names: names(&file)?.into_iter(), file, path: path.into() });
    }
    Ok((entry, directory))
}

pub(crate) fn names(directory: &File) -> SystemResult<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        match entry?.file_name().to_bytes() {
            b"." | b".." => {}
            name => names.push(OsStr::from_bytes(name).to_owned()),
        }
    }
    names.sort_unstable();
    // A name that is removed and made again during the reading can come twice.
    names.dedup();
    Ok(names)
}

pub(crate) fn xattrs(parent: &File, name: &OsStr) -> SystemResult<Vec<(String, Vec<u8>)>> {
    // Linux has no call for attributes below a descriptor before 6.13.
    let path = Path::new(&format!("/proc/self/fd/{}", parent.as_raw_fd())).join(name);
    if matches!(llistxattr_query(&path), Ok(0) | Err(Errno::NOTSUP)) {
        return Ok(Vec::new());
    }
    let mut buffer = vec![0_u8; XATTR_BYTES_MAX];
    let length = llistxattr(&path, &mut buffer[..])?;
    // restic's format has no other names.
    let names = String::from_utf8(buffer[..length].to_vec()).map_err(|_| Errno::ILSEQ)?;
    let mut xattrs = Vec::new();
    let is_stored = |name: &&str| *name != SELINUX_LABEL && !name.starts_with(XFS_ACL_PREFIX);
    for name in names.split_terminator('\0').filter(is_stored) {
        match lgetxattr(&path, name, &mut buffer[..]) {
            Err(Errno::NODATA) => {}
            length => xattrs.push((name.to_owned(), buffer[..length?].to_vec())),
        }
    }
    xattrs.sort_unstable();
    Ok(xattrs)
}
