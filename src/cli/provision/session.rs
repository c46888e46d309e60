//! One SSH login in which many commands run, so that a password or a hardware key is asked for once.
//!
//! The first `ssh` is the master of the connection (`ControlMaster` in ssh_config(5)). Its remote
//! command reads until this process closes the pipe, so it ends however this process ends.

use crate::Failure;
use crate::connect::contexts::io_fault;
use crate::connect::ssh::{Destination, printable};
use crate::output::prompt::{has_terminal, read_hidden};
use jaco_endpoints::view::ErrorBody;
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault};
use std::fs::{self, DirBuilder};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

/// Marks a result among the lines that login scripts may print.
const RESULT: &str = "jaco-result ";

/// Runs its arguments. A login without a terminal may lack the administrator's directories.
const WRAPPER: &str = r#"PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; cd /; exec "$@""#;

/// An open connection to a host.
pub(super) struct Session {
    pub(super) destination: Destination,
    timeout: Duration,
    elevation: Elevation,
    // Declared before `directory`, so that `ssh` ends before its socket is removed.
    _master: Held,
    directory: PrivateDirectory,
}

/// The way in which commands become root.
enum Elevation {
    None,
    Sudo,
    SudoWithPassword(String),
}

impl Session {
    /// Logs in. `timeout` limits the time to connect.
    pub(super) fn open(destination: Destination, timeout: Duration) -> Result<Session, Failure> {
        let directory = PrivateDirectory::create()?;
        let options = ["-oControlMaster=yes", "-oControlPersist=no", "-S", &directory.socket()];
        let script = format!("echo; echo '{RESULT}'; exec cat");
        let mut command = destination.command_with(&options, timeout, &["sh", "-c", &script]);
        // A user at a terminal must see requests such as "Confirm user presence".
        let stderr = if has_terminal() { Stdio::inherit() } else { Stdio::piped() };
        let child = spawn(&destination, command.stderr(stderr))?;
        let (master, _) = Held::until_result(child).map_err(|output| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            let stderr = if stderr.is_empty() { "the login failed" } else { &stderr };
            destination.diagnose(output.status.code(), stderr)
        })?;
        Ok(Session { destination, timeout, elevation: Elevation::None, _master: master, directory })
    }

    /// Makes all later commands run through sudo, and asks for `user`'s password if it needs one.
    pub(super) fn use_sudo(&mut self, user: &str) -> Result<(), Failure> {
        self.elevation = Elevation::Sudo;
        let mut output = self.output(&["true"], "")?;
        // The messages of sudo are translated, so any refusal may be a request for a password.
        if !output.status.success() && has_terminal() {
            let password =
                read_hidden(&format!("[sudo] password for {user} on {}:", self.destination.host));
            let password = password.map_err(|error| Failure::internal(error.to_string()))?;
            self.elevation = Elevation::SudoWithPassword(password);
            // After a wrong password sudo reads on, so it must be tried without further input.
            output = self.output(&["true"], "")?;
        }
        if output.status.success() {
            return Ok(());
        }
        let message =
            format!("{user} cannot use sudo on {}: {}", self.destination.host, reason(&output));
        let hint = "log in as root, allow sudo without a password, or run this in a terminal to \
                    enter the password";
        Err(Fault::new(ErrorCode::PermissionDenied, message).with("hint", hint).into())
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(super) fn run(&self, words: &[&str], input: &str) -> Result<String, Failure> {
        let output = self.output(words, input)?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(self.failure(words[0], &output))
        }
    }

    /// Runs a command, whatever its exit code.
    pub(super) fn output(&self, words: &[&str], input: &str) -> Result<Output, Failure> {
        let child = self.start(words, &mut input.as_bytes())?;
        child.wait_with_output().map_err(|error| self.destination.not_started(&error).into())
    }

    /// Runs a script that reads `input`, prints a line after `$RESULT`, and then waits for the end
    /// of its input. Returns that line.
    pub(super) fn hold(
        &self,
        script: &str,
        input: &mut dyn Read,
    ) -> Result<(Held, String), Failure> {
        let child = self.start(&["sh", "-ec", &format!("RESULT='{RESULT}'; {script}")], input)?;
        Held::until_result(child).map_err(|output| self.failure("the copy", &output))
    }

    fn start(&self, words: &[&str], input: &mut dyn Read) -> Result<Child, Failure> {
        // `-k` ignores cached credentials, so that sudo always consumes the password's line.
        let (sudo, password): (&[&str], _) = match &self.elevation {
            Elevation::None => (&[], None),
            Elevation::Sudo => (&["sudo", "-k", "-n", "--"], None),
            Elevation::SudoWithPassword(password) => {
                (&["sudo", "-k", "-S", "-p", "", "--"], Some(password))
            }
        };
        let remote = [sudo, &["sh", "-c", WRAPPER, "sh"], words].concat();
        let options = ["-oControlMaster=no", "-S", &self.directory.socket()];
        let mut command = self.destination.command_with(&options, self.timeout, &remote);
        let mut child = spawn(&self.destination, command.stderr(Stdio::piped()))?;
        let mut send = |stdin: &mut dyn Write| {
            password.iter().try_for_each(|password| writeln!(stdin, "{password}"))?;
            io::copy(input, stdin)
        };
        // A command that fails early closes the pipe, and its own error is the better one.
        if let Some(stdin) = &mut child.stdin
            && send(stdin).is_err()
        {
            child.stdin = None;
        }
        Ok(child)
    }

    /// Explains a failed command. An error of `jaco -o json` keeps its code and details.
    pub(super) fn failure(&self, what: &str, output: &Output) -> Failure {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let host = &self.destination.host;
        if let Ok(ErrorBody { mut error, .. }) =
            serde_json::from_str(stderr.lines().last().unwrap_or_default())
        {
            error.message = format!("{host}: {}", printable(&error.message));
            return error.into();
        }
        match output.status.code() {
            code @ (Some(255) | None) => self.destination.diagnose(code, &stderr).into(),
            Some(_) => Failure::internal(format!("{host}: {what} failed: {}", reason(output))),
        }
    }
}

fn spawn(destination: &Destination, command: &mut Command) -> Result<Child, Fault> {
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    child.map_err(|error| destination.not_started(&error))
}

/// Returns the error output of a command on one line, or else its exit status.
pub(super) fn reason(output: &Output) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let words: Vec<&str> = stderr.split_whitespace().collect();
    if words.is_empty() { output.status.to_string() } else { printable(&words.join(" ")) }
}

/// A remote command that runs until this value is dropped.
pub(super) struct Held(Child);

impl Held {
    /// Waits for the command's result, or returns the output of a command that has ended.
    fn until_result(mut child: Child) -> Result<(Held, String), Output> {
        let lines = child.stdout.as_mut().map(|stdout| BufReader::new(stdout).split(b'\n'));
        let result = lines.into_iter().flatten().map_while(Result::ok).find_map(|line| {
            Some(String::from_utf8_lossy(line.strip_prefix(RESULT.as_bytes())?).into_owned())
        });
        match result {
            Some(result) => Ok((Held(child), result)),
            None => Err(child.wait_with_output().unwrap_or_else(|error| Output {
                status: Default::default(),
                stdout: Vec::new(),
                stderr: error.to_string().into(),
            })),
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // `wait` closes the command's input first. Its result no longer matters.
        let _ = self.0.wait();
    }
}

/// Holds the master's socket, which other users must not be able to create.
struct PrivateDirectory(PathBuf);

impl PrivateDirectory {
    fn create() -> Result<PrivateDirectory, Failure> {
        let name = Entropy.seed().map_err(|error| Failure::internal(error.to_string()))?;
        // Not `TMPDIR`, which may be too long for the path of a socket.
        let path = PathBuf::from(format!("/tmp/jaco-ssh-{name:x}"));
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| io_fault("create", &path, &error))?;
        Ok(PrivateDirectory(path))
    }

    fn socket(&self) -> String {
        self.0.join("socket").display().to_string()
    }
}

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        // At worst, an empty directory remains.
        let _ = fs::remove_dir_all(&self.0);
    }
}
