//! Debian's sshd with `git-shell`. It needs root.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::run::run;
use crate::{SftpDisk, SftpServer};

/// Runs in the user's home, and records the protocol that sshd has passed on, and the exit code.
const COMMAND: &str = r#"git shell -c "$SSH_ORIGINAL_COMMAND"; echo "${GIT_PROTOCOL:-version=0} exit=$?" >>files/commands"#;

const WITHOUT_CURVES: &str = "KexAlgorithms diffie-hellman-group-exchange-sha256
HostKeyAlgorithms rsa-sha2-256,rsa-sha2-512
PubkeyAcceptedAlgorithms rsa-sha2-256,rsa-sha2-512
Ciphers aes256-ctr
MACs hmac-sha2-256
";

/// The modulus of group 14 (RFC 3526).
const PRIME: &str = "\
    FFFFFFFFFFFFFFFFC90FDAA22168C234C4C6628B80DC1CD129024E088A67CC74020BBEA63B139B22514A0879\
    8E3404DDEF9519B3CD3A431B302B0A6DF25F14374FE1356D6D51C245E485B576625E7EC6F44C42E9A637ED6B\
    0BFF5CB6F406B7EDEE386BFB5A899FA5AE9F24117C4B1FE649286651ECE45B3DC2007CB8A163BF0598DA4836\
    1C55D39A69163FA8FD24CF5F83655D23DCA3AD961C62F356208552BB9ED529077096966D670C354E4ABC9804\
    F1746C08CA18217C32905E462E36CE3BE39E772C180E86039B2783A2EC07A28FB5C55DF06F4C52C9DE2BCBF6\
    955817183995497CEA956AE515D2261898FA051015728E5A8AACAA68FFFFFFFFFFFFFFFF";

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

    /// Restarts the server with new RSA keys for itself and its user, and with no other key exchange
    /// than that of a group of 2048 bits.
    pub fn restart_without_curves(&mut self) -> Result<()> {
        for key in [self.0.file("host"), self.identity()] {
            fs::remove_file(&key)?;
            let options = ["-q", "-t", "rsa", "-b", "2048", "-N", "", "-C", "", "-f"];
            run(Command::new("ssh-keygen").args(options).arg(key))?;
        }
        let moduli = self.0.file("moduli");
        fs::write(&moduli, format!("20260101000000 2 6 100 2047 2 {PRIME}\n"))?;
        let options =
            format!("{WITHOUT_CURVES}ModuliFile {}\nForceCommand {COMMAND}\n", moduli.display());
        self.0.configure(&[self.0.file("host")], &options)?;
        self.0.restart(SftpDisk::Sound)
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
