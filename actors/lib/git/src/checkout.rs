//! Writes the files of a commit as `git checkout` does, but applies no `.gitattributes`.
//!
//! Each entry is created anew in a directory that was created before it, so no write follows a
//! link. The links themselves may lead anywhere: whoever reads the files must check them.

use crate::faults::{damaged, not_stored};
use crate::listing::{Listed, list};
use crate::objects::Objects;
use crate::pack::HASH;
use gix_hash::ObjectId;
use gix_object::bstr::ByteSlice;
use gix_object::tree::EntryKind;
use gix_object::{CommitRefIter, Kind};
use jaco_git_core::Limits;
use jaco_model::Fault;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// The first line and the size of a pointer, from the specification of Git LFS.
const LFS_VERSION: &[u8] = b"version https://git-lfs.github.com/spec/v1";
const LFS_POINTER_BYTES_MAX: u64 = 1024;

/// The entries whose content is not in the commit. The paths are relative to its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkout {
    /// Each is an empty directory.
    pub submodules: Vec<PathBuf>,
    /// Each has a pointer instead of its content.
    pub lfs_files: Vec<PathBuf>,
}

/// Writes a commit into an empty directory, or nothing if the commit is refused.
///
/// It blocks, and the caller limits its time.
pub fn unpack(
    pack: &Path,
    commit: &str,
    directory: &Path,
    limits: &Limits,
) -> Result<Checkout, Fault> {
    let id = ObjectId::from_hex(commit.as_bytes()).map_err(damaged)?;
    let mut objects = Objects::open(pack, limits)?;
    let commit = objects.read(id, Kind::Commit)?;
    let root = CommitRefIter::from_bytes(&commit, HASH).tree_id().map_err(damaged)?;
    let mut checkout = Checkout::default();
    for listed in list(&mut objects, root, limits)? {
        write(&mut objects, &listed, &directory.join(&listed.path))?;
        if listed.kind == EntryKind::Commit {
            checkout.submodules.push(listed.path);
        } else if is_lfs_pointer(&mut objects, &listed)? {
            checkout.lfs_files.push(listed.path);
        }
    }
    Ok(checkout)
}

fn write(objects: &mut Objects, listed: &Listed, path: &Path) -> Result<(), Fault> {
    match listed.kind {
        EntryKind::Link => {
            let target = objects.read(listed.id, Kind::Blob)?;
            return symlink(OsStr::from_bytes(&target), path).map_err(not_stored);
        }
        EntryKind::Tree | EntryKind::Commit => fs::create_dir(path).map_err(not_stored)?,
        EntryKind::Blob | EntryKind::BlobExecutable => {
            let mut file = File::create_new(path).map_err(not_stored)?;
            objects.copy(listed.id, Kind::Blob, &mut |piece| {
                file.write_all(piece).map_err(not_stored)
            })?;
        }
    }
    // Modes are part of an upload, so they must not depend on the umask.
    let mode = if listed.kind == EntryKind::Blob { 0o644 } else { 0o755 };
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(not_stored)
}

fn is_lfs_pointer(objects: &mut Objects, listed: &Listed) -> Result<bool, Fault> {
    let is_file = matches!(listed.kind, EntryKind::Blob | EntryKind::BlobExecutable);
    if !is_file || objects.size(listed.id, Kind::Blob)? > LFS_POINTER_BYTES_MAX {
        return Ok(false);
    }
    let content = objects.read(listed.id, Kind::Blob)?;
    Ok(content.starts_with(LFS_VERSION) && content.contains_str("\noid sha256:"))
}
