//! Creates, marks, renames and removes copies. Each change is on the disk before the next one begins.

use jaco_model::entity::Marker;
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::CopyAction;
use rustix::fs::{AtFlags, Dir, Mode, OFlags, openat, unlinkat};
use rustix::io::Errno;
use std::ffi::{CStr, CString, OsStr};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

pub(crate) fn run(actions: &[CopyAction]) -> Result<(), Fault> {
    for (index, action) in actions.iter().enumerate() {
        match action {
            CopyAction::Mark { file, marker } => {
                mark(file, marker).map_err(failed("write", file))?
            }
            CopyAction::Rename { from, to } => {
                rename(from, to, &actions[index..]).map_err(failed("rename", from))?;
            }
            CopyAction::Transfer { from, to } => {
                transfer(from, to).map_err(failed("rename", from))?;
            }
            CopyAction::Create { directory, owner } => {
                create(directory, *owner).map_err(failed("create", directory))?;
            }
            CopyAction::Remove(path) => remove(path).map_err(failed("remove", path))?,
        }
    }
    Ok(())
}

/// Returns the conversion of an error of `verb` on that path.
fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Fault {
    move |error| {
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::StorageFailed };
        Fault::new(code, format!("cannot {verb} {path:?}: {error}"))
    }
}

fn mark(file: &Path, marker: &Marker) -> io::Result<()> {
    // An earlier agent may still write this marker, or may have been killed while it did.
    let directory = open_parent(file)?.ok_or(ErrorKind::NotFound)?;
    directory.lock()?;
    jaco_kit::remove_unfinished_writes(file)?;
    let for_all = |path: &Path| fs::set_permissions(path, Permissions::from_mode(0o644));
    jaco_kit::write_atomic_with(file, &serde_json::to_vec(marker)?, for_all)
}

fn create(directory: &Path, owner: IdShift) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    std::os::unix::fs::lchown(directory, Some(owner.uid), Some(owner.gid))?;
    sync_parent(directory)
}

fn rename(from: &Path, to: &Path, later: &[CopyAction]) -> io::Result<()> {
    if is_present(from)? && !is_present(to)? && !is_replaced(from, later)? {
        fs::rename(from, to)?;
    }
    // An earlier agent may have ended between its rename and its sync.
    sync_parent(from)?;
    sync_parent(to)
}

fn transfer(from: &Path, to: &Path) -> io::Result<()> {
    if is_present(from)? {
        // `from` may be a link to another disk, which no rename puts in the place of a directory.
        match unless_absent(fs::remove_dir(to)) {
            Ok(_) => fs::rename(from, to)?,
            // A transfer in the other direction was cut after it had created `from`.
            Err(_) if fs::read_dir(from)?.next().is_none() => {}
            Err(error) => return Err(io::Error::new(error.kind(), format!("{to:?}: {error}"))),
        }
    }
    sync_parent(from)?;
    sync_parent(to)
}

/// Returns true if a later action has already moved another copy to `path`. Repeating the task would
/// otherwise move that copy away, if there was nothing to move away the first time.
fn is_replaced(path: &Path, later: &[CopyAction]) -> io::Result<bool> {
    for action in later {
        if let CopyAction::Rename { from, to } = action
            && to == path
        {
            return Ok(!is_present(from)?);
        }
    }
    Ok(false)
}

fn is_present(path: &Path) -> io::Result<bool> {
    Ok(unless_absent(path.symlink_metadata())?.is_some())
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let Some(parent) = open_parent(path)? else { return Ok(()) };
    parent.sync_all()
}

fn open_parent(path: &Path) -> io::Result<Option<File>> {
    unless_absent(File::open(path.parent().ok_or(ErrorKind::InvalidInput)?))
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A directory, and the names in it that are still to be removed.
struct Level {
    directory: OwnedFd,
    names: Vec<CString>,
}

fn remove(path: &Path) -> io::Result<()> {
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let Some(parent) = open_parent(path)? else { return Ok(()) };
    remove_entry(&parent, name)?;
    parent.sync_all()
}

/// Removes an entry with all below it, if it exists. It follows no link and enters no other mount.
pub(crate) fn remove_entry(parent: &File, name: &OsStr) -> io::Result<()> {
    let name = CString::new(name.as_bytes())?;
    let mut levels = vec![Level { directory: parent.try_clone()?.into(), names: vec![name] }];
    while let Some(level) = levels.last_mut() {
        let Some(name) = level.names.last() else {
            levels.pop();
            continue;
        };
        match remove_or_open(level.directory.as_fd(), name)? {
            Some(inner) => levels.push(inner),
            None => drop(level.names.pop()),
        }
    }
    Ok(())
}

/// Removes an entry, or opens it if it is a directory that is not empty.
fn remove_or_open(parent: BorrowedFd<'_>, name: &CStr) -> io::Result<Option<Level>> {
    let removed = match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => unlinkat(parent, name, AtFlags::REMOVEDIR),
        other => other,
    };
    match removed {
        Ok(()) | Err(Errno::NOENT) => return Ok(None),
        Err(Errno::NOTEMPTY | Errno::EXIST) => {}
        // Linux checks this before the contents. Device numbers would not reveal a bind mount.
        Err(Errno::BUSY) => return Err(io::Error::other(format!("unmount {name:?} first"))),
        Err(error) => return Err(error.into()),
    }
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = openat(parent, name, flags, Mode::empty())?;
    let names = Dir::read_from(&directory)?.map(|entry| Ok(entry?.file_name().to_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| ![c".", c".."].contains(&name.as_c_str()));
    // A file system that hides entries would otherwise make this an endless loop.
    if names.is_empty() {
        return Err(Errno::NOTEMPTY.into());
    }
    Ok(Some(Level { directory, names }))
}
