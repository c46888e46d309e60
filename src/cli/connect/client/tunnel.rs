//! A byte stream to a remote daemon: the system's `ssh`, running `jaco dial-stdio`.
//!
//! `ssh` stays in this process group and asks its questions on the terminal. Ctrl-C ends it too.

use crate::connect::ssh::{Destination, printable};
use crate::output::eprint_line;
use jaco_model::{ErrorCode, Fault};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use std::io;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines, Take};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStderr};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// `jaco dial-stdio` starts a line on standard error with this once it has reached the daemon. The
/// time before it may belong to the user, who types a password.
pub(crate) const CONNECTED: &str = "Connected to the daemon at";

const REMOTE: [&str; 2] = ["jaco", "dial-stdio"];

/// The most that is read of ssh's standard error, in bytes.
const MESSAGES_MAX: u64 = 1 << 20;

/// A login that takes longer may be waiting for the user to follow a message, such as a link.
const SHOW_MESSAGES_AFTER: Duration = Duration::from_secs(3);

/// The time for `ssh` to exit after it has closed its output.
const EXIT_WITHIN: Duration = Duration::from_secs(2);

/// A running `ssh`, which ends when this is dropped.
pub(super) struct Tunnel {
    child: Child,
    stop: Signal,
    stderr: Lines<BufReader<Take<ChildStderr>>>,
    messages: Vec<String>,
}

impl Tunnel {
    /// Logs in. `limit` bounds connecting to the host, and `login_limit` the whole login if there
    /// is no terminal on which `ssh` could be asking.
    pub(super) async fn open(
        destination: &Destination,
        [limit, login_limit]: [Duration; 2],
        may_prompt: bool,
    ) -> Result<(Tunnel, UnixStream), Fault> {
        let command = if may_prompt {
            destination.command(limit, &REMOTE)
        } else {
            destination.batch_command(limit, &REMOTE)
        };
        let (mut tunnel, mut stream) =
            Tunnel::spawn(command).map_err(|error| destination.not_started(&error))?;
        let has_user = may_prompt && std::fs::File::open("/dev/tty").is_ok();
        let show = |line: &str| {
            if has_user {
                eprint_line(&printable(line));
            }
        };
        let login = tunnel.log_in(&mut stream, Instant::now() + SHOW_MESSAGES_AFTER, show);
        match if has_user { Ok(login.await) } else { timeout(login_limit, login).await } {
            Ok(true) => Ok((tunnel, stream)),
            Ok(false) => Err(tunnel.diagnose(destination).await),
            Err(_) => {
                let limit = login_limit.as_millis();
                let message = format!("cannot use {destination}: no login within {limit} ms");
                Err(Fault::new(ErrorCode::Unreachable, message)
                    .with_server(destination)
                    .with("hint", "--request-timeout raises the limit"))
            }
        }
    }

    fn spawn(mut command: Command) -> io::Result<(Tunnel, UnixStream)> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let theirs = OwnedFd::from(theirs);
        command.stdin(theirs.try_clone()?).stdout(theirs).stderr(Stdio::piped());
        let mut child = tokio::process::Command::from(command).spawn()?;
        let stderr = child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let stderr = BufReader::new(stderr.take(MESSAGES_MAX)).lines();
        // At a password prompt, SIGTERM lets `ssh` restore the terminal.
        let tunnel = Tunnel { child, stop: Signal::TERM, stderr, messages: Vec::new() };
        Ok((tunnel, UnixStream::from_std(ours)?))
    }

    /// Waits for [`CONNECTED`]. Returns false if `ssh` ends first.
    async fn log_in(
        &mut self,
        stream: &mut UnixStream,
        mut show_at: Instant,
        show: impl Fn(&str),
    ) -> bool {
        let mut shown = 0;
        // The remote shell's start-up files may print text, which precedes the daemon's.
        let mut discarded = [0; 4096];
        loop {
            tokio::select! {
                biased;
                read = stream.read(&mut discarded) => if !matches!(read, Ok(1..)) {
                    return false;
                },
                line = self.stderr.next_line() => match line {
                    Ok(Some(line)) if line.contains(CONNECTED) => break,
                    Ok(Some(line)) => {
                        // The last message of an `ssh` that ends is shown as part of the error.
                        show_at = show_at.max(Instant::now() + EXIT_WITHIN);
                        self.messages.push(line);
                    }
                    // A banner need not be UTF-8.
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
                    Ok(None) | Err(_) => return false,
                },
                () = sleep_until(show_at), if shown < self.messages.len() => {
                    self.messages[shown..].iter().for_each(|line| show(line.as_str()));
                    shown = self.messages.len();
                }
            }
        }
        // The runtime may have noticed the line before the text that was written earlier.
        while matches!(rustix::io::read(&*stream, &mut discarded), Ok(1..)) {}
        self.stop = Signal::KILL;
        true
    }

    async fn diagnose(mut self, destination: &Destination) -> Fault {
        let deadline = Instant::now() + EXIT_WITHIN;
        while let Ok(Ok(Some(line))) = timeout_at(deadline, self.stderr.next_line()).await {
            self.messages.push(line);
        }
        let status = timeout(EXIT_WITHIN, self.child.wait()).await.ok().and_then(Result::ok);
        destination.diagnose(status.and_then(|status| status.code()), &self.messages.join("\n"))
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        // There is no id once the process has been waited for.
        let pid = self.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        if let Some(pid) = pid.filter(|pid| kill_process(*pid, self.stop).is_ok()) {
            // Without the wait, a container's init might keep the process as a zombie.
            let _ = waitpid(Some(pid), WaitOptions::UNTRACED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_error_of_a_slow_login_is_not_also_shown_as_a_message() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo timed out >&2; exec sleep 0.05"]);
        let (mut tunnel, mut stream) = Tunnel::spawn(command).unwrap();
        let show = |line: &str| panic!("{line} is shown");
        assert!(!tunnel.log_in(&mut stream, Instant::now(), show).await);
    }
}
