//! Command lines for the system's `ssh`, and explanations of its failures.

use crate::connect::server::{bracketed, host_and_port, invalid, is_name};
use jaco_kit::shell_quote;
use jaco_model::{ErrorCode, Fault, level};
use std::process::Command;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

/// The exit code of `ssh` for its own failures. Any other code is that of the remote command.
const SSH_FAILED: i32 = 255;

/// The exit code of a shell that has not found a command.
const NOT_FOUND: i32 = 127;

/// `ssh://[user@]host[:port]`. The user's SSH configuration supplies the missing parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub(crate) user: Option<String>,
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
}

impl Destination {
    /// Returns a command that runs `remote` on the host, with exactly these arguments.
    pub(crate) fn command(&self, connect_timeout: Duration, remote: &[&str]) -> Command {
        self.command_with(&[], connect_timeout, remote)
    }

    /// Like [`Destination::command`], but `ssh` fails where it would ask the user.
    pub(crate) fn batch_command(&self, connect_timeout: Duration, remote: &[&str]) -> Command {
        let mut command = self.command_with(&["-oBatchMode=yes"], connect_timeout, remote);
        // The `ssh` for a jump host inherits the environment, but not the options.
        command.env("SSH_ASKPASS_REQUIRE", "force").env("SSH_ASKPASS", "false");
        command
    }

    /// Like [`Destination::command`], with further options of `ssh`.
    pub(crate) fn command_with(
        &self,
        options: &[&str],
        timeout: Duration,
        remote: &[&str],
    ) -> Command {
        let mut command = Command::new("ssh");
        // These override settings for interactive logins, which would break the data stream.
        command.args(["-T", "-x", "-oRemoteCommand=none", "-oClearAllForwardings=yes"]);
        command.args(["-oServerAliveInterval=5", "-oServerAliveCountMax=3"]);
        command.arg(format!("-oConnectTimeout={}", timeout.as_secs().max(1))).args(options);
        if let Some(user) = &self.user {
            command.args(["-l", user]);
        }
        if let Some(port) = self.port {
            command.args(["-p", &port.to_string()]);
        }
        command.args(["--", &self.host]).args(remote.iter().map(|word| shell_quote(word)));
        // `SendEnv` could pass them to the host.
        command.env_remove("JACO_TOKEN").env_remove("JACO_JOIN_TOKEN");
        command
    }

    /// Explains why `ssh` could not be started.
    pub(crate) fn not_started(&self, error: &io::Error) -> Fault {
        Fault::new(ErrorCode::Unreachable, format!("cannot run ssh to reach {self}: {error}"))
            .with_server(self)
            .with("hint", "install the OpenSSH client")
    }

    /// Explains why `ssh`, or the `jaco` that it ran, has ended.
    pub(crate) fn diagnose(&self, exit_code: Option<i32>, stderr: &str) -> Fault {
        // The first releases have no command that connects to the daemon, so it cannot be asked.
        if stderr.contains("Error: usage: unknown command") {
            return level::too_old(&self.to_string(), "").with_server(self);
        }
        let (code, reason, hint) = match exit_code {
            Some(SSH_FAILED) | None => self.ssh_failure(stderr),
            Some(code) => self.remote_failure(code, stderr),
        };
        Fault::new(code, format!("cannot use {self}: {reason}"))
            .with_server(self)
            .with("hint", hint)
    }

    fn ssh_failure(&self, stderr: &str) -> (ErrorCode, String, String) {
        let login = self.login();
        if stderr.contains("HOST IDENTIFICATION HAS CHANGED") {
            // ssh prints the command with the right file and alias.
            let remove = stderr.lines().map(str::trim).find(|line| line.starts_with("ssh-keygen "));
            let remove = remove.map_or(format!("ssh-keygen -R {}", self.host), printable);
            let hint = format!(
                "another machine may answer in its place; if the host was reinstalled, run `{remove}`"
            );
            (ErrorCode::Unreachable, "its host key has changed".to_owned(), hint)
        } else if stderr.contains("Host key verification failed") {
            let hint =
                format!("compare and accept the key with `{login}`, or add it to known_hosts");
            (ErrorCode::Unreachable, "its host key is not known".to_owned(), hint)
        } else if stderr.contains("Permission denied (") {
            let hint = format!("check the user and the key: `{login}` must log in");
            (ErrorCode::PermissionDenied, last_line(stderr), hint)
        } else {
            (ErrorCode::Unreachable, last_line(stderr), format!("`{login}` must log in"))
        }
    }

    fn remote_failure(&self, exit_code: i32, stderr: &str) -> (ErrorCode, String, String) {
        let error = |code: ErrorCode| {
            let prefix = format!("Error: {code}: ");
            stderr.lines().find_map(|line| line.strip_prefix(&prefix)).map(printable)
        };
        if exit_code == NOT_FOUND {
            let hint = format!("run `jaco cluster init {self}` or `jaco node add {self}`");
            let reason = "jaco is not installed there, or not on the PATH of a command over SSH";
            (ErrorCode::Unreachable, reason.to_owned(), hint)
        } else if let Some(reason) = error(ErrorCode::PermissionDenied) {
            let user = self.user.as_deref().unwrap_or("USER");
            let hint = format!("log in as root, or run `sudo usermod -aG jaco {user}` there");
            (ErrorCode::PermissionDenied, reason, hint)
        } else if let Some(reason) = error(ErrorCode::Unreachable) {
            (ErrorCode::Unreachable, reason, "run `sudo systemctl start jaco` there".to_owned())
        } else {
            let reason = format!("exit code {exit_code}: {}", last_line(stderr));
            (ErrorCode::Unreachable, reason, format!("`{} jaco version` must work", self.login()))
        }
    }

    /// Returns the command with which the user can log in.
    fn login(&self) -> String {
        let port = self.port.map(|port| format!("-p {port} ")).unwrap_or_default();
        format!("ssh {port}{}{}", self.user_prefix(), self.host)
    }

    fn user_prefix(&self) -> String {
        self.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default()
    }
}

impl FromStr for Destination {
    type Err = Fault;

    /// Accepts few characters, because `ssh` inserts the host and the user into shell commands such
    /// as `ProxyCommand`.
    fn from_str(text: &str) -> Result<Destination, Fault> {
        let rest = text.strip_prefix("ssh://");
        let rest = rest.ok_or_else(|| invalid(text, "it does not start with ssh://"))?;
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let (user, rest) = match rest.rsplit_once('@') {
            Some((user, rest)) if is_name(user, "._-@+") => (Some(user.to_owned()), rest),
            Some(_) => return Err(invalid(text, "only a user name may precede the @")),
            None => (None, rest),
        };
        let (host, port) = host_and_port(rest).map_err(|reason| invalid(text, reason))?;
        Ok(Destination { user, host, port })
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ssh://{}{}", self.user_prefix(), bracketed(&self.host))?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

fn last_line(stderr: &str) -> String {
    let line = stderr.lines().map(str::trim).rfind(|line| !line.is_empty());
    printable(line.unwrap_or("ssh ended without a message"))
}

/// Removes the control characters from text that a remote host has written.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination() -> Destination {
        "ssh://deploy@a:2222".parse().unwrap()
    }

    #[test]
    fn the_remote_shell_receives_each_word_unchanged() {
        let words = ["printf", "<%s>", "", "a b", "it's", "$HOME", "`true`;\n*", "x=~"];
        let command = destination().command(Duration::ZERO, &words);
        let args: Vec<&str> = command.get_args().map(|arg| arg.to_str().unwrap()).collect();
        let (local, remote) = args.split_at(args.len() - words.len());
        assert!(local.ends_with(&["-l", "deploy", "-p", "2222", "--", "a"]), "{local:?}");
        let output = Command::new("sh").args(["-c", &remote.join(" ")]).output().unwrap();
        assert_eq!(output.stdout, b"<><a b><it's><$HOME><`true`;\n*><x=~>");
    }

    #[test]
    fn a_jaco_without_the_command_for_ssh_is_too_old() {
        let fault = destination().diagnose(Some(2), "Error: usage: unknown command \"x\"\n");
        assert_eq!(fault.message, level::too_old("ssh://deploy@a:2222", "").message);
    }

    #[test]
    fn an_unknown_failure_shows_the_last_line_without_control_characters() {
        let fault = destination().diagnose(Some(1), "motd\n\x1b[2Jaccount locked\r\n\n");
        assert_eq!(fault.message, "cannot use ssh://deploy@a:2222: exit code 1: [2Jaccount locked");
        assert_eq!(fault.detail("hint"), Some("`ssh -p 2222 deploy@a jaco version` must work"));
    }
}
