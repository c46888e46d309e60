//! A command in a replica whose standard output is data: a dump, a tar, or a hook of a backup.

use crate::driver::{DriverHandle, engine_unavailable};
use crate::error::last_512;
use crate::process::{NotStarted, Process, ProcessSpec};
use bytes::Bytes;
use jaco_kit::task;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime_core::PrivateValues;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Chunks that wait for the reader, each of about 128 KiB.
const QUEUED_MAX: usize = 4;
/// Standard error that is kept while the command runs.
const STDERR_MAX: usize = 4096;
/// The time between SIGTERM and the kill of a command that has lost its reader.
const GRACE: Duration = Duration::from_secs(5);

/// A piece of standard output, or the end of the command.
#[derive(Debug)]
enum Item {
    Output(Bytes),
    End(End),
}

/// After exit code 0, this has the last words of standard error.
type End = Result<String, Fault>;

/// The output of a running command. Dropping it ends the command.
#[derive(Debug)]
pub struct CommandOutput {
    items: mpsc::Receiver<Item>,
    end: Option<End>,
}

impl CommandOutput {
    /// Returns the next bytes of standard output, never empty ones. The command waits while they are
    /// not taken. `None` follows only the whole output and exit code 0. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        let end = match &self.end {
            Some(end) => end,
            None => self.end.insert(match self.items.recv().await {
                Some(Item::Output(bytes)) => return Ok(Some(bytes)),
                Some(Item::End(end)) => end,
                None => Err(Fault::new(ErrorCode::Internal, "the output of a command was lost")),
            }),
        };
        end.as_ref().map(|_| None).map_err(Fault::clone)
    }

    /// Returns the last words of standard error, once the command has succeeded. A pipeline does so
    /// even if its first program has failed.
    pub fn last_errors(&self) -> Option<&str> {
        let text = self.end.as_ref()?.as_deref().ok()?;
        if text.is_empty() { None } else { Some(text) }
    }
}

impl DriverHandle {
    /// Runs a command in the instance's running container, without input.
    pub async fn run_for_output(
        &self,
        instance: &Instance,
        command: &[String],
        user: Option<&str>,
    ) -> Result<CommandOutput, Fault> {
        let spec = ProcessSpec {
            command: command.to_vec(),
            user: user.map(str::to_owned),
            ..ProcessSpec::default()
        };
        self.start_for_output(instance, spec).await
    }

    /// Like [`DriverHandle::run_for_output`], for a command whose output is parsed. It runs in the C
    /// locale, and as the user and the group that have these ids on the host.
    pub async fn run_query(
        &self,
        instance: &Instance,
        command: Vec<String>,
        uid: u32,
        gid: u32,
    ) -> Result<CommandOutput, Fault> {
        let engine = self.engine().ok_or_else(engine_unavailable)?;
        let shift = engine.id_shift(&instance.id.to_string()).await;
        let shift = shift.map_err(|fault| failed(fault.reason))?;
        let (Some(uid), Some(gid)) = (uid.checked_sub(shift.uid), gid.checked_sub(shift.gid))
        else {
            return Err(failed(format!("{} lacks the owner of its files", instance.id.replica)));
        };
        let spec = ProcessSpec {
            command,
            user: Some(format!("{uid}:{gid}")),
            environment: vec!["LC_ALL=C".to_owned()],
            ..ProcessSpec::default()
        };
        self.start_for_output(instance, spec).await
    }

    /// Returns the id of the instance's container and the time of its last start, if it has had one.
    pub async fn last_start(&self, instance: &Instance) -> Result<Option<(String, u64)>, Fault> {
        let engine = self.engine().ok_or_else(engine_unavailable)?;
        let found = engine.inspect(&instance.id.to_string()).await;
        let found = found.map_err(|fault| failed(fault.reason))?;
        Ok(found.and_then(|facts| Some((facts.id, facts.started_at_ms?))))
    }

    async fn start_for_output(
        &self,
        instance: &Instance,
        spec: ProcessSpec,
    ) -> Result<CommandOutput, Fault> {
        // Arguments may contain a password, so faults name only the program. By mistake, the first
        // item may be a whole command line.
        let values = PrivateValues::of_command(&spec.command, spec.user.as_deref());
        let program = values.hide_in_text(spec.command.first().map_or("", String::as_str));
        let subject = format!("`{program}` in {}", instance.id.replica);
        let not_started =
            |reason: &str| failed(format!("cannot run {subject}: {}", values.hide_in_text(reason)));
        let engine = self.engine().ok_or_else(engine_unavailable)?;
        let found = engine.inspect(&instance.id.to_string()).await;
        let found = found.map_err(|fault| not_started(&fault.reason))?;
        let found =
            found.filter(|facts| facts.running && facts.instance.as_ref() == Some(&instance.id));
        let container = found.ok_or_else(|| not_started("its container is not running"))?.id;
        engine.until_unlocked(&container).await;
        let guard = self.guard_command(&container);
        let process =
            self.start_after_pause(&engine, &container, spec).await.map_err(
                |error| match error {
                    NotStarted::Missing => not_started("the program does not exist in its image"),
                    NotStarted::NotExecutable => not_started("the program is not executable"),
                    NotStarted::Refused(reason) => not_started(&reason),
                    NotStarted::Engine(fault) => not_started(&fault.reason),
                },
            )?;
        let (sender, items) = mpsc::channel(QUEUED_MAX);
        // A task of its own, because the engine drops the last output unless it is taken in time.
        tokio::spawn(task::isolated("command-output", async move {
            let stopped = || failed("got SIGTERM, because its replica is stopping".to_owned());
            let (end, stop) =
                process.guarded(guard, serve_reader(&process, &sender), stopped).await;
            // A program may answer SIGTERM with exit code 0.
            let end = stop.map_or(end, Err);
            let end = end.map_err(|fault| Fault {
                message: format!("{subject} {}", fault.message),
                ..fault
            });
            // Nobody needs the end once the reader is gone.
            let _ = sender.send(Item::End(end)).await;
        }));
        Ok(CommandOutput { items, end: None })
    }
}

/// Passes on the output while it has a reader, and then terminates the command.
async fn serve_reader(process: &Process, sender: &mpsc::Sender<Item>) -> End {
    tokio::select! {
        biased;
        () = sender.closed() => {}
        end = pass_output(process, sender) => return end,
    }
    let ended = async { tokio::join!(process.terminate(), process.discard_output()) };
    // Dropping the process kills what is left.
    let _ = timeout(GRACE, ended).await;
    Err(lost_reader())
}

/// Passes on standard output. The message of a fault lacks its subject.
async fn pass_output(process: &Process, sender: &mpsc::Sender<Item>) -> End {
    process.end_input().await;
    let mut stderr = Vec::new();
    while let Some((is_stderr, bytes)) = process.read().await {
        if is_stderr {
            stderr.extend(bytes);
            stderr.drain(..stderr.len().saturating_sub(STDERR_MAX));
        } else if !bytes.is_empty() {
            tokio::select! {
                biased;
                sent = sender.send(Item::Output(bytes.into())) => {
                    sent.map_err(|_| lost_reader())?;
                }
                never = process.keep_output() => match never {},
            }
        }
    }
    // On one line, and without escape sequences for a terminal.
    let text = last_512(&String::from_utf8_lossy(&stderr)).replace(char::is_control, " ");
    let code = process.exit_code().await;
    match code.map_err(|fault| failed(format!("has no result: {}", fault.reason)))? {
        0 if process.is_output_cut().await => Err(failed("has lost a part of its output".into())),
        0 => Ok(text),
        code => {
            let exit = process.explain_exit(code).await;
            let fault =
                Fault { message: exit.to_string(), ..exit.fault(ErrorCode::BackupFailed, "") };
            Err(if text.is_empty() { fault } else { fault.with_output(text) })
        }
    }
}

fn lost_reader() -> Fault {
    failed("has lost its reader".to_owned())
}

fn failed(message: String) -> Fault {
    Fault::new(ErrorCode::BackupFailed, message)
}
