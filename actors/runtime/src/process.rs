//! A user's command in a container, with its standard streams.

use crate::attach::Output;
use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use crate::processes;
use bollard::models::{ExecConfig, ExecInspectResponse};
use bollard::query_parameters::ResizeExecOptionsBuilder;
use jaco_kit::task;
use jaco_runtime_core::EngineFault;
use rustix::process::Pid;
pub use rustix::process::Signal;
use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// The exit code of a process that was killed.
pub const KILLED: u8 = 137;

const OP: &str = "exec";
/// The engine cannot do without keys that detach. Its default, Ctrl-P, is a key of every shell.
const DETACH_KEYS: &str = "ctrl-^,ctrl-_,ctrl-],ctrl-^";
/// The time for the engine to start a process, or to tell its exit code after its output.
const SETTLE_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(25);
/// Far less than the time for which the engine keeps the output of a command that has ended.
const CHECK_END_EVERY: Duration = Duration::from_millis(100);

/// A command and its surroundings.
#[derive(Debug)]
pub struct ProcessSpec {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// `NAME=value`.
    pub environment: Vec<String>,
    pub is_privileged: bool,
    /// The columns and rows of its terminal, if it has one.
    pub terminal: Option<(u16, u16)>,
}

/// The reason why a command has not started.
#[derive(Debug, PartialEq, Eq)]
pub enum NotStarted {
    Missing,
    NotExecutable,
    Engine(EngineFault),
}

impl From<EngineFault> for NotStarted {
    fn from(fault: EngineFault) -> NotStarted {
        NotStarted::Engine(fault)
    }
}

/// A running command. Dropping it before its end kills it with its children, and only then closes
/// its input: the engine would present a cut input as a whole one.
#[derive(Debug)]
pub struct Process {
    engine: Engine,
    container: String,
    exec: String,
    /// As the engine sees it.
    pid: Option<Pid>,
    has_exited: AtomicBool,
    output: Mutex<Output>,
    input: Mutex<OwnedWriteHalf>,
}

impl Engine {
    /// Starts a command in a running container.
    pub async fn start_process(
        &self,
        container: &str,
        spec: ProcessSpec,
    ) -> Result<Process, NotStarted> {
        // Only a command that has started can be killed, so the start outlasts its caller.
        let start = tokio::spawn(task::connection(start(self.clone(), container.to_owned(), spec)));
        start.await.map_err(|error| failed(error.to_string()))?
    }

    /// Returns true if a container runs. The engine learns of its end after that of its commands.
    pub async fn keeps_running(&self, container: &str) -> bool {
        sleep(Duration::from_millis(200)).await;
        let found = self.inspect_container(container).await;
        found.is_ok_and(|it| it.state.and_then(|state| state.running) == Some(true))
    }
}

async fn start(
    engine: Engine,
    container: String,
    spec: ProcessSpec,
) -> Result<Process, NotStarted> {
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        tty: Some(spec.terminal.is_some()),
        console_size: spec.terminal.map(|(columns, rows)| vec![rows.into(), columns.into()]),
        detach_keys: Some(DETACH_KEYS.to_owned()),
        cmd: Some(spec.command),
        user: spec.user,
        privileged: Some(spec.is_privileged),
        working_dir: spec.working_dir,
        env: Some(spec.environment),
    };
    let created = engine.query_client().create_exec(&container, config).await;
    let exec = created.map_err(|error| fault(OP, &error))?.id;
    let (output, input) = engine.attach(&format!("/exec/{exec}/start")).await?;
    let (output, input, has_exited) =
        (Mutex::new(output), Mutex::new(input), AtomicBool::new(false));
    let mut process = Process { engine, container, exec, pid: None, has_exited, output, input };
    // Engines before 23 ignore the size in the request. They resize as soon as the process exists.
    if let Some((columns, rows)) = spec.terminal {
        process.resize(columns, rows).await;
    }
    let _ = timeout(POLL_EVERY, process.output.get_mut().ready()).await;
    let state = process.state_when(|it| it.pid > Some(0) || it.exit_code.is_some()).await?;
    process.pid = state.pid.and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    if process.pid.is_none() {
        // The engine writes its own error to the command's output.
        let (_, text) = process.read().await.unwrap_or_default();
        return Err(classify(String::from_utf8_lossy(&text).trim()));
    }
    Ok(process)
}

impl Process {
    /// Returns output, and whether it is from standard error, or `None` at its end.
    pub async fn read(&self) -> Option<(bool, Vec<u8>)> {
        self.output.lock().await.read().await
    }

    /// Stores the rest of the output once the command has ended. A caller must poll this whenever it
    /// does not read: 2 s after the end, the engine drops what is left in the command's pipes and
    /// reports a normal end. Cancel safe.
    pub async fn keep_output(&self) -> Infallible {
        // The engine answers no question about the command during those 2 s.
        while self.pid.is_some_and(|pid| processes::belongs_to(&self.container, pid)) {
            sleep(CHECK_END_EVERY).await;
        }
        self.output.lock().await.read_ahead().await;
        pending().await
    }

    /// Writes input, as fast as the command reads it. Input that it no longer takes is dropped.
    pub async fn write(&self, bytes: &[u8]) {
        let _ = self.input.lock().await.write_all(bytes).await;
    }

    /// Tells the command that its input is whole.
    pub async fn end_input(&self) {
        let _ = self.input.lock().await.shutdown().await;
    }

    /// Resizes the terminal, unless the command has ended.
    pub async fn resize(&self, columns: u16, rows: u16) {
        let size = ResizeExecOptionsBuilder::new().w(columns.into()).h(rows.into()).build();
        let _ = self.engine.query_client().resize_exec(&self.exec, size).await;
    }

    /// Signals the command's process group, as a terminal would.
    pub fn signal(&self, signal: Signal) {
        self.pid.into_iter().for_each(|pid| processes::signal_group(&self.container, pid, signal));
    }

    /// Returns the exit code after the end of the output. Fails if that end was the engine's.
    pub async fn exit_code(&self) -> Result<u8, EngineFault> {
        let state = self.state_when(|it| it.exit_code.is_some()).await;
        let state = state.map_err(|fault| EngineFault { op: "wait", ..fault })?;
        self.has_exited.store(true, Relaxed);
        Ok(state.exit_code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX))
    }

    async fn state_when(
        &self,
        is_settled: impl Fn(&ExecInspectResponse) -> bool,
    ) -> Result<ExecInspectResponse, EngineFault> {
        let poll = async {
            let mut pause = Duration::from_millis(1);
            loop {
                match self.engine.query_client().inspect_exec(&self.exec).await {
                    Ok(state) if is_settled(&state) => return Ok(state),
                    Ok(_) => sleep(pause).await,
                    Err(error) if is_not_found(&error) => {
                        return Err(failed("the container was removed, or its engine restarted"));
                    }
                    Err(error) => {
                        let reason = fault(OP, &error).reason;
                        return Err(failed(format!("the Docker Engine does not answer: {reason}")));
                    }
                }
                pause = POLL_EVERY.min(pause * 2);
            }
        };
        let settled = timeout(SETTLE_WITHIN, poll).await;
        settled.unwrap_or_else(|_| Err(failed("the engine does not tell the state of the command")))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(pid) = self.pid.filter(|_| !*self.has_exited.get_mut()) {
            processes::kill_command(&self.container, pid);
        }
    }
}

fn failed(reason: impl Into<String>) -> EngineFault {
    EngineFault { op: OP, reason: reason.into(), retry: false }
}

/// Interprets the error of runc or crun.
fn classify(text: &str) -> NotStarted {
    let lower = text.to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| lower.contains(part));
    let is_about_program = has(&["exec: \"", "executable"]) && !has(&["chdir"]);
    if is_about_program && has(&["not found", "no such file"]) {
        NotStarted::Missing
    } else if is_about_program && has(&["permission denied", "is a directory", "not permitted"]) {
        NotStarted::NotExecutable
    } else {
        let reason = text.split_once("container process: ").map_or(text, |(_, reason)| reason);
        failed(format!("cannot start the command: {}", reason.trim_end_matches(": unknown"))).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_about_the_program_is_taken_for_one() {
        let runc = |reason| {
            let prefix = "OCI runtime exec failed: exec failed: unable to start container process";
            classify(&format!("{prefix}: {reason}: unknown"))
        };
        assert_eq!(runc(r#"exec: "x": executable file not found in $PATH"#), NotStarted::Missing);
        assert_eq!(runc(r#"exec: "/x": stat /x: no such file or directory"#), NotStarted::Missing);
        assert_eq!(runc(r#"exec: "/etc": permission denied"#), NotStarted::NotExecutable);
        let directory = r#"chdir to cwd ("/x") failed: no such file or directory"#;
        let expected = failed(format!("cannot start the command: {directory}"));
        assert_eq!(runc(directory), expected.into());
    }
}
