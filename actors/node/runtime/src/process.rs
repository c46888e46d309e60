//! A user's command in a container, or the first process of an attached run, with its standard streams.

use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use crate::jobs::attach::{DETACH_KEYS, Output};
use crate::jobs::commands::CommandGuard;
use crate::jobs::open_input::OpenInput;
use crate::jobs::terminal::{RELEASE, TerminalSize, console_size, delayed};
use crate::processes;
use bollard::models::{ExecConfig, ExecInspectResponse};
use bollard::query_parameters::{ResizeContainerTTYOptionsBuilder, ResizeExecOptionsBuilder};
use jaco_kit::{doubled, task};
use jaco_model::exit::Exit;
use jaco_runtime_core::{EngineFault, exit_code_of_failed_start};
use rustix::process::Pid;
pub use rustix::process::Signal;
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
/// The time for the engine to start a process, or to tell its exit code after its output.
const SETTLE_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(25);
/// Far less than the time for which the engine keeps the output of a command that has ended.
const CHECK_END_EVERY: Duration = Duration::from_millis(100);

/// A command and its surroundings.
#[derive(Clone, Debug, Default)]
pub struct ProcessSpec {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// `NAME=value`.
    pub environment: Vec<String>,
    pub is_privileged: bool,
    /// The size of its terminal, if it has one.
    pub terminal: Option<TerminalSize>,
}

/// The reason why a command has not started.
#[derive(Debug, PartialEq, Eq)]
pub enum NotStarted {
    Missing,
    NotExecutable,
    /// The container runtime has another objection, such as an unknown user.
    Refused(String),
    /// The engine has failed, so the command may have started after all.
    Engine(EngineFault),
}

impl NotStarted {
    /// Returns true if the engine or the container runtime has found the container paused.
    pub(crate) fn is_paused(&self) -> bool {
        match self {
            NotStarted::Engine(fault) => fault.reason.contains("is paused"),
            NotStarted::Refused(reason) => reason.contains("paused container"),
            NotStarted::Missing | NotStarted::NotExecutable => false,
        }
    }
}

impl From<EngineFault> for NotStarted {
    fn from(fault: EngineFault) -> NotStarted {
        NotStarted::Engine(fault)
    }
}

/// A running command. Dropping it while it is bound kills it with its children, and only then closes
/// its input: the engine would present a cut input as a whole one.
#[derive(Debug)]
pub struct Process {
    engine: Engine,
    container: String,
    kind: Kind,
    /// As the engine sees it.
    pub(crate) pid: Option<Pid>,
    /// An exec is bound until it ends, and a run while a part of its piped input is outstanding.
    is_bound: AtomicBool,
    /// Only a run has one.
    pub(crate) open_input: Option<OpenInput>,
    output: Mutex<Output>,
    input: Mutex<OwnedWriteHalf>,
}

#[derive(Debug)]
enum Kind {
    /// With the engine's id.
    Exec(String),
    /// The first process of the container.
    Run { has_terminal: bool, exit: Mutex<Output> },
}

impl Engine {
    /// Starts a command in a running container.
    pub async fn start_process(
        &self,
        container: &str,
        mut spec: ProcessSpec,
    ) -> Result<Process, NotStarted> {
        let is_delayed = self.should_delay_exec(container, &spec).await;
        if is_delayed {
            spec.command = delayed(spec.command);
        }
        // Only a command that has started can be killed, so the start outlasts its caller.
        let engine = self.clone();
        let container = container.to_owned();
        let start = tokio::spawn(task::awaited("process-start", async move {
            let terminal = spec.terminal;
            let exec = engine.create_exec(&container, spec).await?;
            let process = start(engine, container, exec, terminal).await?;
            if is_delayed {
                process.write(RELEASE).await;
            }
            Ok::<_, NotStarted>(process)
        }));
        start.await.map_err(|error| failed(error.to_string()))?
    }

    /// Prepares a command in a running container, and returns the engine's id of it.
    pub async fn create_exec(
        &self,
        container: &str,
        spec: ProcessSpec,
    ) -> Result<String, EngineFault> {
        let config = ExecConfig {
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            tty: Some(spec.terminal.is_some()),
            console_size: spec.terminal.map(console_size),
            detach_keys: Some(DETACH_KEYS.to_owned()),
            cmd: Some(spec.command),
            user: spec.user,
            privileged: Some(spec.is_privileged),
            working_dir: spec.working_dir,
            env: Some(spec.environment),
        };
        let created = self.query_client().create_exec(container, config).await;
        Ok(created.map_err(|error| fault(OP, &error))?.id)
    }

    /// Connects to the first process of a container that has not started yet.
    pub(crate) async fn attach_run(
        &self,
        container: &str,
        has_terminal: bool,
    ) -> Result<Process, EngineFault> {
        let (output, input) = self.attach_container(container).await?;
        let kind = Kind::Run { has_terminal, exit: Mutex::new(self.await_exit(container).await?) };
        Ok(Process::new(self.clone(), container.to_owned(), kind, (output, input)))
    }

    /// Returns true if a container runs. The engine learns of its end after that of its commands.
    pub async fn keeps_running(&self, container: &str) -> bool {
        sleep(Duration::from_millis(200)).await;
        let found = self.inspect_container(container).await;
        found.is_ok_and(|found| found.state.and_then(|state| state.running) == Some(true))
    }
}

/// Starts a command that [`Engine::create_exec`] has prepared.
pub(crate) async fn start(
    engine: Engine,
    container: String,
    exec: String,
    terminal: Option<TerminalSize>,
) -> Result<Process, NotStarted> {
    let streams = engine.attach_exec(&exec).await?;
    let mut process = Process::new(engine, container, Kind::Exec(exec.clone()), streams);
    // Engines before 23 ignore the size in the request. They resize as soon as the process exists.
    if let Some((columns, rows)) = terminal {
        process.resize(columns, rows).await;
    }
    let _ = timeout(POLL_EVERY, process.output.get_mut().ready()).await;
    let state =
        process.state_when(&exec, |state| state.pid > Some(0) || state.exit_code.is_some()).await?;
    process.pid = pid_of(state.pid);
    if process.pid.is_none() {
        // The engine writes its own error to the command's output.
        let (_, text) = process.read().await.unwrap_or_default();
        return Err(classify(String::from_utf8_lossy(&text).trim()));
    }
    Ok(process)
}

impl Process {
    fn new(
        engine: Engine,
        container: String,
        kind: Kind,
        (output, input): (Output, OwnedWriteHalf),
    ) -> Process {
        let is_bound = AtomicBool::new(matches!(kind, Kind::Exec(_)));
        let output = Mutex::new(output);
        let input = Mutex::new(input);
        Process { engine, container, kind, pid: None, is_bound, open_input: None, output, input }
    }

    /// Returns true for a run with a terminal.
    pub fn is_terminal_run(&self) -> bool {
        matches!(self.kind, Kind::Run { has_terminal: true, .. })
    }

    /// Returns true if dropping it kills the command.
    pub fn is_bound(&self) -> bool {
        self.is_bound.load(Relaxed)
    }

    /// Lets the command outlive this value.
    pub(crate) fn unbind(&self) {
        self.is_bound.store(false, Relaxed);
    }

    /// Drops the output up to its end.
    pub async fn discard_output(&self) {
        while self.output.lock().await.read_raw().await.is_some() {}
    }

    /// Returns output, and whether it is from standard error, or `None` at its end.
    pub async fn read(&self) -> Option<(bool, Vec<u8>)> {
        let mut output = self.output.lock().await;
        if self.is_terminal_run() {
            return Some((false, output.read_raw().await?));
        }
        output.read().await
    }

    /// Returns true if the end that [`Process::read`] has found was a failure.
    pub(crate) async fn is_output_cut(&self) -> bool {
        self.output.lock().await.is_cut
    }

    /// Stores the rest of the output once the command has ended. A caller must poll this whenever it
    /// does not read: 2 s after the end, the engine drops what is left in the command's pipes and
    /// reports a normal end. Cancel safe.
    pub async fn keep_output(&self) -> ! {
        // The engine answers no question about the command during those 2 s.
        while self.pid.is_some_and(|pid| processes::belongs_to(&self.container, pid)) {
            sleep(CHECK_END_EVERY).await;
        }
        self.output.lock().await.read_ahead().await;
        pending().await
    }

    /// Writes input, as fast as the command reads it. Input that it no longer takes is dropped.
    pub async fn write(&self, bytes: &[u8]) {
        if let Kind::Run { has_terminal: false, .. } = self.kind {
            self.is_bound.store(true, Relaxed);
        }
        let _ = self.input.lock().await.write_all(bytes).await;
    }

    /// Tells the command that its input is whole.
    pub async fn end_input(&self) {
        let _ = self.input.lock().await.shutdown().await;
        if let Kind::Run { .. } = self.kind {
            self.unbind();
        }
        self.close_note().await;
    }

    async fn close_note(&self) {
        if let Some(input) = &self.open_input {
            input.close().await;
        }
    }

    /// Resizes the terminal, unless the command has ended.
    pub async fn resize(&self, columns: u16, rows: u16) {
        let docker = self.engine.query_client();
        let columns = columns.into();
        let rows = rows.into();
        let _ = match &self.kind {
            Kind::Exec(exec) => {
                let size = ResizeExecOptionsBuilder::new().w(columns).h(rows).build();
                docker.resize_exec(exec, size).await
            }
            Kind::Run { .. } => {
                let size = ResizeContainerTTYOptionsBuilder::new().w(columns).h(rows).build();
                docker.resize_container_tty(&self.container, size).await
            }
        };
    }

    /// Signals the command's process group, as a terminal would.
    pub fn signal(&self, signal: Signal) {
        self.pid.into_iter().for_each(|pid| processes::signal_group(&self.container, pid, signal));
    }

    /// Sends SIGTERM to the command and all that it has started, and waits for their end. Returns
    /// false if the command had already ended.
    pub(crate) async fn terminate(&self) -> bool {
        let Some(pid) = self.pid.filter(|pid| processes::runs_in(&self.container, *pid)) else {
            return false;
        };
        processes::terminate_command(&self.container, pid).await;
        true
    }

    /// Completes `work`, which must last until the command has ended. If the container is to stop
    /// meanwhile, the command is terminated, and `on_stop` gives the second part of the result.
    pub async fn guarded<T, C>(
        &self,
        mut guard: CommandGuard,
        work: impl Future<Output = T>,
        on_stop: impl FnOnce() -> C,
    ) -> (T, Option<C>) {
        let mut work = Box::pin(work);
        tokio::select! {
            done = &mut work => return (done, None),
            () = guard.until_stop() => {}
        }
        let cause = on_stop();
        let terminate = async {
            let was_running = self.terminate().await;
            // A slow reader of the output must not delay the stop.
            drop(guard);
            was_running.then_some(cause)
        };
        tokio::join!(work, terminate)
    }

    /// Returns the exit code after the end of the output. Fails if that end was the engine's.
    pub async fn exit_code(&self) -> Result<u8, EngineFault> {
        let code = match &self.kind {
            Kind::Exec(exec) => self
                .state_when(exec, |state| state.exit_code.is_some())
                .await
                .map(|state| state.exit_code),
            Kind::Run { exit, .. } => {
                let code = exit.lock().await.read_exit_code().await;
                code.map(Some).ok_or_else(|| failed("the connection to the Docker Engine broke"))
            }
        };
        let code = code.map_err(|fault| EngineFault { op: "wait", ..fault })?;
        self.unbind();
        self.close_note().await;
        Ok(code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX))
    }

    /// Explains the `code` with which the command has just ended.
    pub async fn explain_exit(&self, code: u8) -> Exit {
        self.engine.explain_exit(&self.container, code.into()).await
    }

    async fn state_when(
        &self,
        exec: &str,
        is_settled: impl Fn(&ExecInspectResponse) -> bool,
    ) -> Result<ExecInspectResponse, EngineFault> {
        let poll = async {
            let mut pause = Duration::from_millis(1);
            loop {
                match self.engine.query_client().inspect_exec(exec).await {
                    Ok(state) if is_settled(&state) => return Ok(state),
                    Ok(_) => sleep(pause).await,
                    Err(error) if is_not_found(&error) => {
                        return Err(failed("the container was removed, or Docker restarted"));
                    }
                    Err(error) => {
                        let reason = fault(OP, &error).reason;
                        return Err(failed(format!("the Docker Engine does not answer: {reason}")));
                    }
                }
                pause = doubled(pause, 1, POLL_EVERY);
            }
        };
        let settled = timeout(SETTLE_WITHIN, poll).await;
        settled.unwrap_or_else(|_| Err(failed("Docker does not report the state of the command")))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The core must learn of the cut before the exit.
        self.open_input = None;
        if self.is_bound()
            && let Some(pid) = self.pid
        {
            processes::kill_command(&self.container, pid);
        }
    }
}

pub(crate) fn pid_of(number: Option<i64>) -> Option<Pid> {
    Pid::from_raw(number?.try_into().ok()?)
}

pub(crate) fn failed(reason: impl Into<String>) -> EngineFault {
    EngineFault { op: OP, reason: reason.into(), retry: false }
}

/// Interprets the error of runc or crun.
fn classify(text: &str) -> NotStarted {
    let reason = text.split_once("container process: ").map_or(text, |(_, reason)| reason);
    let reason = reason.trim_end_matches(": unknown");
    match exit_code_of_failed_start(text) {
        Some(127) => NotStarted::Missing,
        Some(_) => NotStarted::NotExecutable,
        None => NotStarted::Refused(format!("cannot start the command: {reason}")),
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
        let expected = format!("cannot start the command: {directory}");
        assert_eq!(runc(directory), NotStarted::Refused(expected));
    }
}
