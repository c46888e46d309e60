//! [`Installation`]: the two files through which `jaco install` has the daemon withdraw the leases of
//! its data groups, because a new daemon that fails takes longer to replace than a lease lasts.
//!
//! The request is a lock on a file in the runtime directory. So it reaches the old daemon and the new
//! one, and it ends with the installer's process however that ends.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

/// Locked by the installer.
const REQUEST_FILE: &str = "installing";

/// Exists while an instance of this node has the lease of a data group, or commits wait for its daemon.
const LEASED_FILE: &str = "data-leased";

/// The installer's request. It lasts until this is dropped.
#[derive(Debug)]
pub struct Installation {
    run_dir: PathBuf,
    _lock: File,
}

impl Installation {
    /// Asks the daemon that uses `run_dir` to withdraw its leases.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn announce(run_dir: &Path) -> io::Result<Installation> {
        let path = run_dir.join(REQUEST_FILE);
        // The directory belongs to the daemon's user, so root opens nothing that it finds there.
        remove(&path)?;
        let lock = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        lock.lock()?;
        fchown(&lock, Some(fs::metadata(run_dir)?.uid()), None)?;
        Ok(Installation { run_dir: run_dir.to_owned(), _lock: lock })
    }

    /// Returns true until the daemon has withdrawn all leases.
    pub fn has_leases(&self) -> bool {
        self.run_dir.join(LEASED_FILE).try_exists().unwrap_or(true)
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        // A file that stays is not locked, and asks for nothing.
        let _ = fs::remove_file(self.run_dir.join(REQUEST_FILE));
    }
}

pub(crate) fn is_in_progress(run_dir: &Path) -> bool {
    let Ok(request) = File::open(run_dir.join(REQUEST_FILE)) else { return false };
    matches!(request.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Tells an installer whether this node has leases.
pub(crate) fn publish_leases(run_dir: &Path, has_leases: bool) -> io::Result<()> {
    let path = run_dir.join(LEASED_FILE);
    if has_leases { fs::write(path, "") } else { remove(&path) }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_lasts_as_long_as_its_installer() {
        let run_dir = tempfile::tempdir().unwrap();
        assert!(!is_in_progress(run_dir.path()));
        let installation = Installation::announce(run_dir.path()).unwrap();
        assert!(is_in_progress(run_dir.path()));
        assert!(is_in_progress(run_dir.path()), "a look does not end it");
        drop(installation);
        assert!(!is_in_progress(run_dir.path()));
    }

    #[test]
    fn the_file_of_a_killed_installer_asks_for_nothing_and_is_no_obstacle() {
        let run_dir = tempfile::tempdir().unwrap();
        fs::write(run_dir.path().join(REQUEST_FILE), "").unwrap();
        assert!(!is_in_progress(run_dir.path()));
        let _installation = Installation::announce(run_dir.path()).unwrap();
        assert!(is_in_progress(run_dir.path()));
    }

    #[test]
    fn the_installer_sees_the_leases_until_they_are_withdrawn() {
        let run_dir = tempfile::tempdir().unwrap();
        let installation = Installation::announce(run_dir.path()).unwrap();
        for has_leases in [false, true, true, false] {
            publish_leases(run_dir.path(), has_leases).unwrap();
            assert_eq!(installation.has_leases(), has_leases);
        }
    }
}
