//! The sockets of agents. They are in the data directory, which the engine sees under the same path.

use super::Connection;
use crate::notes::{create_private, unusable};
use jaco_kit::{Clock, with_short_path};
use jaco_model::{ErrorCode, Fault};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::net::UnixListener;

/// The directory of the sockets. Only the daemon's user may enter it, because an agent is told the
/// password of its repository.
#[derive(Debug)]
pub(crate) struct Sockets {
    directory: PathBuf,
    owner: String,
    count: AtomicU64,
}

impl Sockets {
    pub(crate) fn new(directory: PathBuf) -> Sockets {
        Sockets { directory, owner: format!("{:x}", Clock::wall_nanos()), count: AtomicU64::new(0) }
    }

    /// Returns a word that differs for each daemon process.
    pub(crate) fn owner(&self) -> &str {
        &self.owner
    }

    /// Removes the sockets of earlier daemons. One that stays is harmless.
    pub(crate) fn remove_others(&self) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().contains(&self.owner) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    pub(super) fn listen(&self) -> Result<Socket, Fault> {
        let file = self.new_file()?;
        Ok(Socket { listener: file.listen()?, file })
    }

    pub(crate) fn new_file(&self) -> Result<AgentFile, Fault> {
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

/// The socket of one agent. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct Socket {
    listener: UnixListener,
    file: AgentFile,
}

impl Socket {
    pub(super) fn name(&self) -> &str {
        self.file.name()
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Waits for the agent's next connection. Cancel safe.
    pub(crate) async fn accept(&self) -> Result<Connection, Fault> {
        let (stream, _) = self.listener.accept().await.map_err(|error| {
            Fault::new(ErrorCode::Internal, format!("cannot accept the volume agent: {error}"))
        })?;
        Ok(Connection(stream))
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
        let old = Sockets::new(directory.clone());
        let new = Sockets { owner: "new".to_owned(), ..Sockets::new(directory.clone()) };
        let sockets = [old.listen().unwrap(), new.listen().unwrap()];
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
