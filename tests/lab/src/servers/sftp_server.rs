//! Debian's sshd as a backup target, on an address of the machine. It needs root.
//!
//! The server has its own mounts and processes, so its user does not exist on the machine, and a stop
//! ends all its connections.

use std::fs::{self, File, Permissions};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::hosts::ssh::{generate_key, helper_programs};
use crate::run::output;
use crate::{Program, Server, reserve_port, until, until_true};

const USER: &str = "storage";
const USER_ID: u32 = 61_022;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs in the server's namespaces. The arguments are the command that prepares the disk, and sshd.
const RUN: &str = r#"
mount --bind passwd /etc/passwd
mount --bind shadow /etc/shadow
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/sshd
eval "$1"
exec "$2" -D -e -f "$PWD/sshd_config"
"#;

/// An SFTP server with one user and one directory, which are removed on drop.
#[derive(Debug)]
pub struct SftpServer {
    process: Option<Server>,
    address: SocketAddrV4,
    home: TempDir,
}

/// The condition of an [`SftpServer`]'s directory.
#[derive(Clone, Copy, Debug)]
pub enum SftpDisk {
    Sound,
    ReadOnly,
    /// Has 64 KiB of room. Changes are lost at the next stop.
    Full,
}

impl SftpServer {
    /// Logs in instead of the key.
    pub const PASSWORD: &str = "the storage's password";

    /// Starts a server on loopback, or on [`Lab::address`](crate::Lab::address) for a lab's hosts.
    pub fn start(address: Ipv4Addr) -> Result<SftpServer> {
        let (address, home) = (SocketAddrV4::new(address, reserve_port()?), tempfile::tempdir()?);
        fs::set_permissions(&home, Permissions::from_mode(0o755))?;
        let mut server = SftpServer { process: None, address, home };
        server.set_up()?;
        server.restart(SftpDisk::Sound).map(|()| server)
    }

    fn set_up(&self) -> Result<()> {
        fs::create_dir(self.directory())?;
        chown(self.directory(), Some(USER_ID), Some(USER_ID))?;
        generate_key(&self.identity())?;
        generate_key(&self.file("host"))?;
        let home = self.home.path().display();
        let users = format!(
            "root:x:0:0::/:/bin/sh\nsshd:x:65534:65534::/run/sshd:/bin/false\n\
             {USER}:x:{USER_ID}:{USER_ID}::{home}:/bin/sh\n"
        );
        fs::write(self.file("passwd"), users)?;
        let hash = output(Command::new("openssl").args(["passwd", "-6", Self::PASSWORD]))?;
        fs::write(self.file("shadow"), format!("{USER}:{}:::::::\n", hash.trim()))?;
        self.configure(&[self.file("host")], "")
    }

    /// Sets the files with the host keys, and further lines of `sshd_config`, for the next start.
    pub fn configure(&self, host_keys: &[PathBuf], options: &str) -> Result<()> {
        let home = self.home.path().display();
        let host_keys =
            String::from_iter(host_keys.iter().map(|key| format!("HostKey {}\n", key.display())));
        let configuration = format!(
            "{options}{host_keys}ListenAddress {}\nAuthorizedKeysFile {home}/identity.pub\n\
             StrictModes no\nPidFile none\nSubsystem sftp internal-sftp\nForceCommand internal-sftp\n\
             DisableForwarding yes\n{}",
            self.address,
            helper_programs(&Program::sshd()?),
        );
        Ok(fs::write(self.file("sshd_config"), configuration)?)
    }

    /// Returns the URL for `jaco volume target add`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("sftp://{}{}", self.authority(), self.directory().display())
    }

    /// Returns the file with the user's private key.
    #[must_use]
    pub fn identity(&self) -> PathBuf {
        self.file("identity")
    }

    /// Returns the server's public key, as `ssh-ed25519 AAAA…`.
    pub fn host_key(&self) -> Result<String> {
        Ok(fs::read_to_string(self.file("host.pub"))?.trim().to_owned())
    }

    /// Returns the directory of [`SftpServer::url`].
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.file("files")
    }

    /// Returns a path to the directory in the condition in which the running server has it.
    pub fn served_directory(&self) -> Result<PathBuf> {
        let pid = self.process.as_ref().context("the server is stopped")?.pid();
        Ok(format!("/proc/{pid}/root{}", self.directory().display()).into())
    }

    /// Builds a command of Debian's restic for a repository in the target, through this server.
    pub fn restic(&self, repository: &str) -> Result<Command> {
        let (host, port, known) =
            (self.address.ip(), self.address.port(), self.file("known_hosts"));
        fs::write(&known, format!("[{host}]:{port} {}\n", self.host_key()?))?;
        let ssh = format!(
            "sftp.command=ssh -F none -o BatchMode=yes -o UserKnownHostsFile={} -i {} -p {port} \
             {USER}@{host} -s sftp",
            known.display(),
            self.identity().display(),
        );
        let repository = format!("sftp:{host}:{}", self.directory().join(repository).display());
        let mut command = Program::fetch("restic", "restic")?.command();
        command.args(["--no-cache", "--option", &ssh, "--repo", &repository]);
        Ok(command)
    }

    /// Kills the server with all its connections.
    pub fn stop(&mut self) -> Result<()> {
        self.process = None;
        until("sshd to stop", TIMEOUT, || Ok(TcpStream::connect(self.address).err().map(drop)))
    }

    /// Stops the server if it runs, and starts it with its directory in the given condition.
    pub fn restart(&mut self, disk: SftpDisk) -> Result<()> {
        self.stop()?;
        let prepare = match disk {
            SftpDisk::Sound => "",
            SftpDisk::ReadOnly => "mount --bind -o ro files files",
            SftpDisk::Full => {
                "cp -a files /run/files; mount --bind /run/files files
                 mount -o remount,size=$(($(du -sk /run | cut -f1) + 64))k /run"
            }
        };
        let (sshd, log) = (Program::sshd()?, self.file("log"));
        let mut command = Command::new("unshare");
        command.args(["--mount-proc", "--pid", "--kill-child", "sh", "-ec", RUN, "sh", prepare]);
        command.envs(sshd.environment());
        command.arg(sshd.path()).current_dir(&self.home);
        self.process =
            Some(command.stdin(Stdio::null()).stderr(File::create(&log)?).spawn()?.into());
        let log = || fs::read_to_string(&log).unwrap_or_default();
        until_true("sshd to listen", TIMEOUT, || Ok(log().contains("Server listening")))
            .with_context(log)
    }

    /// Restarts the server with a new host key.
    pub fn replace_host_key(&mut self) -> Result<()> {
        fs::remove_file(self.file("host"))?;
        generate_key(&self.file("host"))?;
        self.restart(SftpDisk::Sound)
    }

    pub(crate) fn authority(&self) -> String {
        format!("{USER}@{}", self.address)
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }
}
