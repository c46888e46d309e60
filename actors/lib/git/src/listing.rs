//! Lists and checks all entries of a commit, before any is written.
//!
//! A small pack can name one tree or file many times, so the limits apply to the list too.

use crate::faults::damaged;
use crate::objects::Objects;
use crate::pack::HASH;
use gix_hash::ObjectId;
use gix_object::tree::EntryKind;
use gix_object::{Kind, TreeRefIter};
use jaco_git_core::{Limits, printable};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The limits of Linux.
const NAME_BYTES_MAX: usize = 255;
const LINK_BYTES_MAX: usize = 4095;

/// Bounds the memory of the list, and leaves room for the directory of the checkout.
const PATH_BYTES_MAX: usize = 1024;

/// A file, link, directory or submodule.
pub(crate) struct Listed {
    /// Relative, unique, and without `.` or `..`.
    pub(crate) path: PathBuf,
    pub(crate) kind: EntryKind,
    pub(crate) id: ObjectId,
}

/// Returns the entries below a tree. Each comes after its directory.
pub(crate) fn list(
    objects: &mut Objects,
    root: ObjectId,
    limits: &Limits,
) -> Result<Vec<Listed>, Fault> {
    let mut listing = Vec::new();
    let mut total_bytes = 0;
    let mut pending = vec![(PathBuf::new(), root)];
    while let Some((directory, tree)) = pending.pop() {
        let tree = objects.read(tree, Kind::Tree)?;
        let mut names = BTreeSet::new();
        for entry in TreeRefIter::from_bytes(&tree, HASH) {
            let entry = entry.map_err(damaged)?;
            let path = checked_path(&directory, entry.filename)?;
            if !names.insert(entry.filename) {
                return Err(invalid_entry(&path, "is there twice"));
            }
            let listed = Listed { path, kind: entry.mode.kind(), id: entry.oid.into() };
            total_bytes += checked_size(objects, &listed)?;
            if listed.kind == EntryKind::Tree {
                pending.push((listed.path.clone(), listed.id));
            }
            listing.push(listed);
            limits.check_files(listing.len() as u64)?;
            limits.check_unpacked(total_bytes)?;
        }
    }
    Ok(listing)
}

fn checked_path(directory: &Path, name: &[u8]) -> Result<PathBuf, Fault> {
    let path = directory.join(OsStr::from_bytes(name));
    let is_reserved = matches!(name, b"" | b"." | b"..") || name.eq_ignore_ascii_case(b".git");
    if is_reserved || name.contains(&b'/') {
        return Err(invalid_entry(&path, "has a name that git does not allow"));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(invalid_entry(&path, &format!("has a name of over {NAME_BYTES_MAX} bytes")));
    }
    if path.as_os_str().len() > PATH_BYTES_MAX {
        return Err(invalid_entry(&path, &format!("has a path of over {PATH_BYTES_MAX} bytes")));
    }
    Ok(path)
}

fn checked_size(objects: &mut Objects, listed: &Listed) -> Result<u64, Fault> {
    match listed.kind {
        EntryKind::Tree | EntryKind::Commit => Ok(0),
        EntryKind::Blob | EntryKind::BlobExecutable => objects.size(listed.id, Kind::Blob),
        EntryKind::Link => {
            let target = objects.read(listed.id, Kind::Blob)?;
            if target.is_empty() || target.len() > LINK_BYTES_MAX || target.contains(&0) {
                return Err(invalid_entry(&listed.path, "is a link whose target is no path"));
            }
            Ok(target.len() as u64)
        }
    }
}

fn invalid_entry(path: &Path, problem: &str) -> Fault {
    let path = printable(path.as_os_str().as_bytes());
    Fault::new(ErrorCode::ValidationFailed, format!("the commit's entry `{path}` {problem}"))
        .with("hint", "push a commit without that entry")
}
