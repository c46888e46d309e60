//! DNS provider that runs `COMMAND… present|cleanup FQDN VALUE` on the node, without a shell.

use super::{Action, DnsError};
use rustix::process::{Pid, Signal, kill_process_group};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

/// Maximum run time of the command.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum wait for stderr to close after the command has exited.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);
/// Number of trailing bytes of stderr that are kept.
const STDERR_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct Exec {
    program: String,
    arguments: Vec<String>,
    limit: Duration,
}

impl Exec {
    pub(super) fn new(command: &[String]) -> Result<Exec, DnsError> {
        match command {
            [program, arguments @ ..] if program.starts_with('/') => {
                let program = program.clone();
                let arguments = arguments.to_vec();
                Ok(Exec { program, arguments, limit: TIMEOUT })
            }
            [program, ..] => {
                Err(DnsError::Settings(format!("the program {program:?} is not an absolute path")))
            }
            [] => Err(DnsError::Settings("the command is empty".to_owned())),
        }
    }

    pub(super) async fn call(
        &self,
        action: Action,
        name: &str,
        value: &str,
    ) -> Result<(), DnsError> {
        let program = &self.program;
        let mut command = Command::new(program);
        command.args(&self.arguments).args([action.name(), name, value]).current_dir("/");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command.process_group(0);
        let child = command.spawn();
        let mut child = child
            .map_err(|error| DnsError::Settings(format!("{program} cannot be started: {error}")))?;
        // Kills the command's children too, also on timeout or cancellation.
        let group = ProcessGroupGuard(child.id());
        let mut stderr_tail = StderrTail::default();
        let ended = async {
            let Some(stderr) = child.stderr.take() else { return child.wait().await };
            let reading = stderr_tail.read(stderr);
            tokio::pin!(reading);
            let status = tokio::select! {
                () = &mut reading => return child.wait().await,
                status = child.wait() => status,
            };
            drop(group);
            // A child that left the process group may keep stderr open.
            let _ = timeout(OUTPUT_WAIT, reading).await;
            status
        };
        let ended = timeout(self.limit, ended).await;
        let stderr_tail = stderr_tail.text();
        match ended {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(DnsError::Rejected(self.failed(action, status, &stderr_tail))),
            Ok(Err(error)) => Err(DnsError::Unreachable(format!("{program}: {error}"))),
            Err(_) => {
                let seconds = self.limit.as_secs();
                let action = action.name();
                let text = format!("{program} {action} timed out after {seconds} s{stderr_tail}");
                Err(DnsError::Unreachable(text))
            }
        }
    }

    fn failed(&self, action: Action, status: ExitStatus, stderr_tail: &str) -> String {
        format!("{} {}: {status}{stderr_tail}", self.program, action.name())
    }
}

/// Kills a process group on drop.
struct ProcessGroupGuard(Option<u32>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        let id = self.0.and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(id) = id {
            // This fails harmlessly if all processes have already exited.
            let _ = kill_process_group(id, Signal::KILL);
        }
    }
}

/// The last bytes that the command wrote to stderr.
#[derive(Default)]
struct StderrTail {
    tail: Vec<u8>,
}

impl StderrTail {
    async fn read(&mut self, mut from: impl AsyncRead + Unpin) {
        let mut part = [0; STDERR_MAX];
        while let Ok(length @ 1..) = from.read(&mut part).await {
            self.tail.extend_from_slice(&part[..length]);
            let surplus = self.tail.len().saturating_sub(STDERR_MAX);
            self.tail.drain(..surplus);
        }
    }

    /// Formats the output as a single-line suffix for an error message.
    fn text(&self) -> String {
        let text = String::from_utf8_lossy(&self.tail);
        let words: Vec<&str> = text.split(|c: char| c.is_whitespace() || c.is_control()).collect();
        let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
        if words.is_empty() { String::new() } else { format!(": {}", words.join(" ")) }
    }
}
