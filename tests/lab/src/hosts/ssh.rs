//! Runs Debian's sshd on a host.
//!
//! The server listens only in the host's network namespace, and accepts only the keys of the lab's
//! [`Laptop`](crate::Laptop)s.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::hosts::file_system;
use crate::hosts::host::{Host, enter};
use crate::packages::debian::Program;
use crate::run::run;
use crate::until_true;

/// A user of every SSH server who is not root, and may use sudo without a password.
pub const SUDO_USER: &str = "admin";

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const HOST_KEY: &str = "/etc/ssh/ssh_host_ed25519_key";
const PID_FILE: &str = "/run/sshd.pid";
const LOG: &str = "/var/log/sshd.log";

/// Turns the copy of the machine's `/etc` into that of a new server. The arguments are
/// [`SUDO_USER`], and the engine's socket.
const PREPARE: &str = r#"
user=$1 engine=$2
rm -rf /etc/jaco /etc/ssh/ssh_host_* /etc/sudoers.d
find /etc/systemd -name 'jaco*' -delete 2>/dev/null || true
sed -i -E "/^(jaco|docker|sshd|$user):/d" /etc/passwd /etc/shadow /etc/group /etc/gshadow
groupadd --non-unique --gid "$(stat --format %g "$engine")" docker
useradd --system sshd
useradd --create-home --shell /bin/sh --password '*' "$user"
usermod --password '*' root
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" >/etc/hosts
cat >/etc/sudoers <<END
Defaults secure_path="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
root ALL=(ALL:ALL) ALL
$user ALL=(ALL:ALL) NOPASSWD: ALL
END
chmod 440 /etc/sudoers
mkdir -p /usr/local/bin /etc/ssh/authorized_keys
"#;

impl Host {
    /// Starts sshd, with `jaco` in the path and the host's daemon and engine at their usual
    /// sockets. A further call only replaces `jaco`.
    ///
    /// The host gets its own `/run`, so no container should run there yet.
    pub fn serve_ssh(&self, jaco: &Path) -> Result<()> {
        self.set_up_sshd()?;
        let jaco = std::path::absolute(jaco)?;
        run(enter(&self.layout, "ln").arg("-sf").arg(jaco).arg("/usr/local/bin/jaco"))?;
        let socket = self.daemon_socket();
        self.run_at_each_boot(&format!("mkdir -p /run/jaco; ln -sf {} /run/jaco", socket.display()))
    }

    pub(crate) fn has_sshd(&self) -> bool {
        self.layout.private_root().join("etc").is_dir()
    }

    /// Gives the host its own system directories and users, and starts sshd, unless that is done.
    pub(crate) fn set_up_sshd(&self) -> Result<()> {
        if self.has_sshd() {
            return Ok(());
        }
        file_system::separate_system(&self.layout)?;
        let mut prepare = enter(&self.layout, "sh");
        run(prepare.args(["-ec", PREPARE, "sh", SUDO_USER]).arg(self.docker_socket()))?;
        let engine = self.docker_socket();
        self.run_at_each_boot(&format!("ln -s {} /run/docker.sock", engine.display()))?;
        self.run_at_each_boot("mkdir /run/sshd")?;
        generate_key(&self.path(HOST_KEY))?;
        fs::write(self.path("/etc/ssh/sshd_config"), configuration(&Program::sshd()?))?;
        self.start_sshd()
    }

    /// Starts sshd again after [`Host::stop_sshd`], and waits until it listens.
    pub fn start_sshd(&self) -> Result<()> {
        let sshd = Program::sshd()?;
        let mut command = enter(&self.layout, sshd.path());
        command.envs(sshd.environment());
        run(command.args(["-E", LOG]))?;
        until_true("sshd to listen", TIMEOUT, || Ok(self.path(PID_FILE).is_file()))
            .with_context(|| fs::read_to_string(self.path(LOG)).unwrap_or_default())
    }

    /// Stops sshd, so that new connections are refused. Open ones continue.
    pub fn stop_sshd(&self) -> Result<()> {
        run(enter(&self.layout, "sh").args(["-ec", &format!("kill $(cat {PID_FILE})")]))?;
        until_true("sshd to stop", TIMEOUT, || Ok(!self.path(PID_FILE).is_file()))
    }

    /// Counts the logins that sshd has accepted.
    pub fn ssh_logins(&self) -> Result<usize> {
        Ok(fs::read_to_string(self.path(LOG))?.matches("Accepted publickey").count())
    }
}

/// The default cipher has no support in the processor, and tests send large binaries.
fn configuration(sshd: &Program) -> String {
    format!(
        "HostKey {HOST_KEY}\n\
         PidFile {PID_FILE}\n\
         Ciphers aes256-gcm@openssh.com\n\
         Subsystem sftp internal-sftp\n\
         AuthorizedKeysFile /etc/ssh/authorized_keys/%u\n\
         AuthenticationMethods publickey\n{}",
        helper_programs(sshd)
    )
}

/// Returns the lines that locate the parts of sshd. From OpenSSH 9.8, it consists of several programs,
/// which it expects to be installed.
pub(crate) fn helper_programs(sshd: &Program) -> String {
    let mut text = String::new();
    for (key, name) in [("SshdSessionPath", "sshd-session"), ("SshdAuthPath", "sshd-auth")] {
        let program = sshd.plug_ins("openssh").join(name);
        if program.is_file() {
            text += &format!("{key} {}\n", program.display());
        }
    }
    text
}

/// Generates a key pair without a passphrase, in `path` and `path.pub`.
pub(crate) fn generate_key(path: &Path) -> Result<()> {
    run(Command::new("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-C", "", "-f"])
        .arg(path))
}
