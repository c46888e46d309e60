//! The sockets and files that agents mount. They are in the data directory, which the engine sees
//! under the same path.

use crate::directory::{create_private, unusable};
use jaco_kit::{Clock, with_short_path};
use jaco_model::Fault;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::net::UnixListener;

/// The directory of the sockets. Only the daemon's user may enter it, because an agent is told the
/// password of its repository.
#[derive(Debug)]
pub struct AgentFiles {
    directory: PathBuf,
    owner: String,
    count: AtomicU64,
}

impl AgentFiles {
    pub(crate) fn new(directory: PathBuf) -> AgentFiles {
        AgentFiles {
            directory,
            owner: format!("{:x}", Clock::wall_nanos()),
            count: AtomicU64::new(0),
        }
    }

    /// Returns a word that differs for each daemon process.
    pub fn owner(&self) -> &str {
        &self.owner
    }

    /// Removes the sockets of earlier daemons. One that stays is harmless.
    pub fn remove_others(&self) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().contains(&self.owner) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    pub fn new_file(&self) -> Result<AgentFile, Fault> {
        create_private(&self.directory).map_err(|error| unusable(&self.directory, &error))?;
        let name = format!("jaco-agent-{}-{}", self.owner, self.count.fetch_add(1, Relaxed));
        Ok(AgentFile { path: self.directory.join(&name), name })
    }
}

/// The place of a socket or file that an agent mounts. Dropping it removes the file.
#[derive(Debug)]
pub struct AgentFile {
    path: PathBuf,
    name: String,
}

impl AgentFile {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the file as a socket.
    pub fn listen(&self) -> Result<UnixListener, Fault> {
        let directory = self.path.parent().unwrap_or(&self.path);
        let bind = || -> io::Result<UnixListener> {
            let listener = with_short_path(directory, &self.name, |path| UnixListener::bind(path))?;
            // An agent that only reads cannot override permissions, and is not the daemon's user.
            fs::set_permissions(&self.path, Permissions::from_mode(0o666))?;
            Ok(listener)
        };
        bind().map_err(|error| unusable(directory, &error))
    }
}

impl Drop for AgentFile {
    fn drop(&mut self) {
        // The next daemon removes a file that stays.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_directory_has_private_sockets_and_loses_only_old_ones() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("x".repeat(200));
        let old = AgentFiles::new(directory.clone());
        let new = AgentFiles { owner: "new".to_owned(), ..AgentFiles::new(directory.clone()) };
        let sockets = [old.new_file().unwrap(), new.new_file().unwrap()];
        let _listeners = sockets.each_ref().map(|socket| socket.listen().unwrap());
        new.remove_others();
        assert_eq!(
            sockets.each_ref().map(|socket| socket.path().try_exists().unwrap()),
            [false, true]
        );
        assert_eq!(directory.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        drop(sockets);
        assert_eq!(fs::read_dir(directory).unwrap().count(), 0);
    }
}
