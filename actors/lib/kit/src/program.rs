//! Runs a program that the configuration names: without a shell, and with a time limit.

use rustix::process::{Pid, Signal, kill_process_group};
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Maximum wait for the output to close after the program has exited.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);
/// Number of trailing bytes of the output that are kept.
const OUTPUT_MAX: usize = 1_024;

/// The output whose end a [`ProgramError`] has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptOutput {
    Stderr,
    All,
}

/// The failure of a program. An `output` is empty, or one line that begins with a colon.
#[derive(Debug)]
pub enum ProgramError {
    NotStarted(io::Error),
    /// Its end could not be awaited.
    Lost(io::Error),
    Failed {
        status: ExitStatus,
        output: String,
    },
    TimedOut {
        output: String,
    },
}

/// Runs a program to its end. Its children are killed with it, also if the future is dropped.
///
/// # Errors
/// Fails unless it exits with 0 within `limit`.
pub async fn run_program(
    program: &str,
    arguments: &[String],
    kept: KeptOutput,
    limit: Duration,
) -> Result<(), ProgramError> {
    let (mut child, output) = start(program, arguments, kept).map_err(ProgramError::NotStarted)?;
    let group = ProcessGroupGuard(child.id());
    let mut tail = OutputTail::default();
    let ended = async {
        let reading = tail.read(output);
        tokio::pin!(reading);
        let status = tokio::select! {
            () = &mut reading => return child.wait().await,
            status = child.wait() => status,
        };
        drop(group);
        // A child that left the process group may keep the output open.
        let _ = timeout(OUTPUT_WAIT, reading).await;
        status
    };
    let ended = timeout(limit, ended).await;
    match ended {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(ProgramError::Failed { status, output: tail.text() }),
        Ok(Err(error)) => Err(ProgramError::Lost(error)),
        Err(_) => Err(ProgramError::TimedOut { output: tail.text() }),
    }
}

fn start(
    program: &str,
    arguments: &[String],
    kept: KeptOutput,
) -> io::Result<(Child, pipe::Receiver)> {
    let (reader, writer) = io::pipe()?;
    let output = pipe::Receiver::from_owned_fd(reader.into())?;
    let stdout = match kept {
        KeptOutput::Stderr => Stdio::null(),
        KeptOutput::All => writer.try_clone()?.into(),
    };
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/").process_group(0);
    command.stdin(Stdio::null()).stdout(stdout).stderr(writer);
    Ok((command.spawn()?, output))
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

/// The last bytes that the program has written.
#[derive(Default)]
struct OutputTail {
    tail: Vec<u8>,
}

impl OutputTail {
    async fn read(&mut self, mut from: impl AsyncRead + Unpin) {
        let mut part = [0; OUTPUT_MAX];
        while let Ok(length @ 1..) = from.read(&mut part).await {
            self.tail.extend_from_slice(&part[..length]);
            let surplus = self.tail.len().saturating_sub(OUTPUT_MAX);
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
