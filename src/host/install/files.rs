//! Installs files and symlinks, each atomically by rename.

use super::{Error, Target, user_and_service};
use serde::Serialize;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;

/// The change made to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    Created,
    Updated,
    /// The file was up to date, or the user has edited it.
    Kept,
}

impl Action {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Action::Created => "created",
            Action::Updated => "updated",
            Action::Kept => "kept",
        }
    }
}

/// An installed path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct InstalledPath {
    /// The path on the host, without the staging root.
    pub(crate) path: String,
    pub(crate) action: Action,
}

/// The owner of a file on the running system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// `root:root`.
    Root,
    /// `root:jaco`, so that the daemon may read it.
    RootJaco,
}

/// Writes files into a target and records each change.
pub(super) struct FileInstaller<'a> {
    target: &'a Target,
    /// Only record what would change.
    is_dry_run: bool,
    placed: Vec<InstalledPath>,
}

impl<'a> FileInstaller<'a> {
    pub(super) fn new(target: &'a Target, is_dry_run: bool) -> FileInstaller<'a> {
        FileInstaller { target, is_dry_run, placed: Vec::new() }
    }

    /// Returns the installed paths in order.
    pub(super) fn done(self) -> Vec<InstalledPath> {
        self.placed
    }

    /// Copies the binary. The rename makes it safe to replace a running one.
    pub(super) fn copy(&mut self, from: &Path, to: &Path) -> Result<(), Error> {
        let bytes = fs::read(from).map_err(|error| Error::file(from, error))?;
        self.put(to, &bytes, 0o755, Owner::Root)
    }

    /// Writes a file that belongs to JACO.
    pub(super) fn write(&mut self, path: &str, text: &str, mode: u32) -> Result<(), Error> {
        self.put(&self.target.at(path), text.as_bytes(), mode, Owner::Root)
    }

    /// Writes a file that the user may edit: `edited`, or else the existing content or `default`.
    /// If the file does not start with the default, that is written to `<path>.new`.
    pub(super) fn write_default(
        &mut self,
        path: &str,
        default: &str,
        edited: Option<&str>,
        mode: u32,
        owner: Owner,
    ) -> Result<(), Error> {
        let to = self.target.at(path);
        let existing = read(&to)?;
        let bytes = edited.map(str::as_bytes).or(existing.as_deref()).unwrap_or(default.as_bytes());
        if existing.as_deref() == Some(bytes) && bytes != default.as_bytes() {
            self.record(&to, Action::Kept);
        } else {
            self.put(&to, bytes, mode, owner)?;
        }
        if bytes.starts_with(default.as_bytes()) {
            return Ok(());
        }
        self.put(&self.target.at(format!("{path}.new")), default.as_bytes(), mode, owner)
    }

    /// Creates or replaces the symlink `at`, pointing to `to`.
    pub(super) fn link(&mut self, to: &str, at: &Path) -> Result<(), Error> {
        let action = match fs::read_link(at) {
            Ok(existing) if existing == Path::new(to) => Action::Kept,
            Ok(_) => Action::Updated,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Action::Created,
            // The path exists but is not a symlink.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Action::Updated,
            Err(error) => return Err(Error::file(at, error)),
        };
        if action != Action::Kept && !self.is_dry_run {
            let temp = at.with_added_extension("tmp");
            remove(&temp)?;
            symlink(to, &temp).map_err(|error| Error::file(&temp, error))?;
            fs::rename(&temp, at).map_err(|error| Error::file(at, error))?;
        }
        self.record(at, action);
        Ok(())
    }

    fn put(&mut self, to: &Path, bytes: &[u8], mode: u32, owner: Owner) -> Result<(), Error> {
        let action = match read(to)? {
            Some(existing) if existing == bytes => Action::Kept,
            Some(_) => Action::Updated,
            None => Action::Created,
        };
        self.record(to, action);
        if self.is_dry_run {
            return Ok(());
        }
        let group = self.group(owner)?;
        let set_ownership = |path: &Path| {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
            group.map_or(Ok(()), |group| chown(path, Some(0), Some(group)))
        };
        let done = if action == Action::Kept {
            // Repair the mode and owner even if the content is unchanged.
            set_ownership(to)
        } else {
            let parent = to.parent().unwrap_or(to);
            fs::create_dir_all(parent).map_err(|error| Error::file(parent, error))?;
            jaco_kit::write_atomic_with(to, bytes, set_ownership)
        };
        done.map_err(|error| Error::file(to, error))
    }

    /// Returns the group of a file that belongs to root, or `None` if owners are left as they are.
    fn group(&self, owner: Owner) -> Result<Option<u32>, Error> {
        match owner {
            _ if !self.target.is_live() => Ok(None),
            Owner::Root => Ok(Some(0)),
            Owner::RootJaco => user_and_service::group_id("jaco").map(Some),
        }
    }

    fn record(&mut self, path: &Path, action: Action) {
        let below = path.strip_prefix(&self.target.root).unwrap_or(path);
        let path = Path::new("/").join(below).display().to_string();
        self.placed.push(InstalledPath { path, action });
    }
}

/// Reads a file, or returns `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::file(path, error)),
    }
}

/// Removes a file or symlink. Returns false if it did not exist.
pub(super) fn remove(path: &Path) -> Result<bool, Error> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::file(path, error)),
    }
}
