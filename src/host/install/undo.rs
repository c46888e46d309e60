//! Keeps the files that an installation replaces, until the new daemon has passed its gate.
//!
//! Each is a hard link named `<file>.undo`, so restoring it needs no space. They outlast a crash of
//! the host, and the next installation then still knows the last version that worked.

use super::files::{read, remove};
use super::{CONFIG_FILE, Error, Target, UNITS};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The files that can be restored.
pub(super) struct Undo {
    /// Its link is made last and restored last, so it shows that the others are valid.
    binary: PathBuf,
    others: [PathBuf; 3],
}

impl Undo {
    pub(super) fn of(target: &Target) -> Undo {
        let others = [UNITS[0], UNITS[1], CONFIG_FILE].map(|path| target.at(path));
        Undo { binary: target.binary(), others }
    }

    /// Returns true if an installation has begun and not ended.
    pub(super) fn is_pending(&self) -> bool {
        kept(&self.binary).is_file()
    }

    /// Keeps the present files. `running` is the daemon's binary, if the file has been replaced.
    pub(super) fn save(&self, running: Option<&Path>) -> Result<(), Error> {
        self.discard()?;
        for path in self.others.iter().chain(running.is_none().then_some(&self.binary)) {
            unless_missing(path, fs::hard_link(path, kept(path)))?;
        }
        if let Some(bytes) = running.map(read).transpose()?.flatten() {
            let executable = |path: &Path| fs::set_permissions(path, Permissions::from_mode(0o755));
            let to = kept(&self.binary);
            let written = jaco_kit::write_atomic_with(&to, &bytes, executable);
            written.map_err(|error| Error::file(&to, error))?;
        }
        Ok(())
    }

    /// Puts the kept files back.
    pub(super) fn restore(&self) -> Result<(), Error> {
        for path in self.others.iter().chain([&self.binary]) {
            unless_missing(path, fs::rename(kept(path), path))?;
            let directory = File::open(path.parent().unwrap_or(path));
            unless_missing(path, directory.and_then(|directory| directory.sync_all()))?;
        }
        // A rename between two links of one file leaves both.
        self.discard()
    }

    /// Ends the installation. A binary that was replaced stays as `jaco.prev`, but displaces an
    /// earlier one only if it `has_worked`.
    pub(super) fn finish(&self, has_worked: bool) -> Result<(), Error> {
        let old = kept(&self.binary);
        let previous = self.binary.with_extension("prev");
        let is_wanted = self.is_pending() && (has_worked || !previous.is_file());
        if is_wanted && read(&old)? != read(&self.binary)? {
            unless_missing(&old, fs::rename(&old, previous))?;
        }
        self.discard()
    }

    pub(super) fn discard(&self) -> Result<(), Error> {
        let mut all = [&self.binary].into_iter().chain(&self.others);
        all.try_for_each(|path| remove(&kept(path)).map(drop))
    }
}

fn kept(path: &Path) -> PathBuf {
    path.with_added_extension("undo")
}

fn unless_missing(path: &Path, result: io::Result<()>) -> Result<(), Error> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::file(path, error)),
        _ => Ok(()),
    }
}
