//! Debian's sshd with `git-shell`. It needs root.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::{SftpDisk, SftpServer};

/// Runs in the user's home, and records the protocol that sshd has passed on, and the exit code.
const COMMAND: &str = r#"git shell -c "$SSH_ORIGINAL_COMMAND"; echo "${GIT_PROTOCOL:-version=0} exit=$?" >>files/commands"#;

/// An SSH server for the repositories of a [`GitServer`](crate::GitServer).
#[derive(Debug)]
pub struct GitSshServer(SftpServer);

impl GitSshServer {
    /// Starts a server on loopback, or on [`Lab::address`](crate::Lab::address) for a lab's hosts.
    pub fn start(address: Ipv4Addr, has_protocol_2: bool) -> Result<GitSshServer> {
        let mut server = SftpServer::start(address)?;
        // The repositories belong to root.
        fs::write(server.file(".gitconfig"), "[safe]\ndirectory = *\n")?;
        let accepted = if has_protocol_2 { "GIT_PROTOCOL" } else { "LANG" };
        let options = format!("AcceptEnv {accepted}\nForceCommand {COMMAND}\n");
        server.configure(&[server.file("host")], &options)?;
        server.restart(SftpDisk::Sound)?;
        Ok(GitSshServer(server))
    }

    #[must_use]
    pub fn url(&self, repository: &Path) -> String {
        format!("ssh://{}{}", self.0.authority(), repository.display())
    }

    /// Returns the file with the user's private key.
    #[must_use]
    pub fn identity(&self) -> PathBuf {
        self.0.identity()
    }

    /// Returns the server's public key, as `ssh-ed25519 AAAA…`.
    pub fn host_key(&self) -> Result<String> {
        self.0.host_key()
    }

    /// Returns a line such as `version=2 exit=0` for each command that has ended.
    #[must_use]
    pub fn ended_commands(&self) -> Vec<String> {
        let text = fs::read_to_string(self.0.file("files/commands")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Kills the server with all its connections.
    pub fn stop(&mut self) -> Result<()> {
        self.0.stop()
    }
}
