//! The recorder: a process that starts one command, saves its output and notes its end.
//!
//! The engine gives the output of a command only to the connection that has started it, and drops
//! the exit code once that is closed. The connection therefore belongs to a process that outlives
//! the daemon. It needs nothing from the container's image.

use super::record::{Entry, ExecEnd, Record};
use crate::engine::Engine;
use crate::jobs::run_log::RunLog;
use crate::observe::saved_logs::SavedLogs;
use crate::process::{self, KILLED, NotStarted, Process, pid_of};
use crate::processes;
use jaco_kit::Clock;
use jaco_model::InstanceId;
use rustix::process::Pid;
use std::io;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::{sleep, sleep_until};

/// The longest time for which output is missing from the saved log.
const SAVE_WITHIN: Duration = Duration::from_secs(1);
/// The first process of a container is gone this soon after the commands that die with it.
const TEARDOWN: Duration = Duration::from_millis(200);

/// The arguments of a recorder.
#[derive(Debug)]
pub struct Recorder {
    pub(super) docker_host: String,
    pub(super) container: String,
    pub(super) exec: String,
    pub(super) record: Record,
    pub(super) logs: SavedLogs,
    pub(super) log: InstanceId,
}

impl Recorder {
    /// The argument of `jacod` that runs a recorder; those of [`Recorder::parse`] follow.
    pub const VERB: &str = "record-command";

    /// Starts the process.
    pub(super) fn spawn(&self) -> io::Result<()> {
        let mut command = tokio::process::Command::new("/proc/self/exe");
        command.arg0("jacod").arg(Recorder::VERB);
        command.args([&self.docker_host, &self.container, &self.exec]);
        command.args([&self.record.0, &self.logs.0]).arg(self.log.to_string());
        // The child inherits the lock as its stdin, and holds it for as long as it lives.
        command.stdin(self.record.create()?).stdout(Stdio::null()).stderr(Stdio::null());
        command.current_dir("/").process_group(0).spawn().map(drop)
    }

    /// Reads the arguments with which the daemon starts the process.
    pub fn parse(arguments: &[String]) -> Option<Recorder> {
        let [docker_host, container, exec, record, logs, log] = arguments else { return None };
        Some(Recorder {
            docker_host: docker_host.clone(),
            container: container.clone(),
            exec: exec.clone(),
            record: Record(record.into()),
            logs: SavedLogs(logs.into()),
            log: log.parse().ok()?,
        })
    }

    /// Runs until the command has ended.
    pub async fn run(&self) {
        let not_started = |code, reason: String| Some(ExecEnd::NotStarted { code, reason });
        let program = |problem| format!("the program of its `command` {problem} in the replica");
        let end = match self.execute().await {
            Ok(end) => end,
            Err(NotStarted::Missing) => not_started(127, program("does not exist")),
            Err(NotStarted::NotExecutable) => not_started(126, program("is not executable")),
            Err(NotStarted::Refused(reason)) => not_started(126, reason),
            Err(NotStarted::Engine(_)) => None,
        };
        if let Some(end) = end {
            self.record.append(&Entry::Ended(end));
        }
    }

    /// Returns `None` if only the engine can tell the end, once it answers again.
    async fn execute(&self) -> Result<Option<ExecEnd>, NotStarted> {
        let engine = Engine::connect(&self.docker_host).await;
        let engine = engine.map_err(|error| NotStarted::Refused(error.to_string()))?;
        let first = self.first_process(&engine).await;
        let process =
            process::start(engine, self.container.clone(), self.exec.clone(), None).await?;
        process.unbind();
        if let Some(pid) = process.pid {
            self.record.append(&Entry::Started { pid: pid.as_raw_pid() });
        }
        process.end_input().await;
        self.save_output(&process).await;
        let code = process.exit_code().await.ok();
        if code.is_none_or(|code| code == KILLED) && self.dies_with(first, &process).await {
            return Ok(Some(ExecEnd::KilledWithContainer));
        }
        Ok(code.map(|code| ExecEnd::Exited(code.into())))
    }

    /// Returns the first process of the container, if this process can see it.
    async fn first_process(&self, engine: &Engine) -> Option<Pid> {
        let state = engine.inspect_container(&self.container).await.ok()?.state?;
        pid_of(state.pid).filter(|pid| processes::runs_in(&self.container, *pid))
    }

    async fn save_output(&self, process: &Process) {
        let clock = Clock::new();
        let mut log = RunLog::default();
        let now_ns = || clock.wall().0.saturating_mul(1_000_000);
        let mut save_at = None;
        loop {
            // A read must not be dropped within a frame.
            let mut read = pin!(process.read());
            let output = loop {
                let Some(at) = save_at else { break read.await };
                tokio::select! {
                    biased;
                    () = sleep_until(at) => {
                        self.logs.save_run(&self.log, &log).await;
                        save_at = None;
                    }
                    output = &mut read => break output,
                }
            };
            let Some((is_stderr, bytes)) = output else { break };
            log.write(now_ns(), is_stderr, &bytes);
            save_at.get_or_insert_with(|| sleep(SAVE_WITHIN).deadline());
        }
        log.finish(now_ns());
        self.logs.save_run(&self.log, &log).await;
    }

    /// Waits for the end of the command, and returns true if `first` has ended with it.
    async fn dies_with(&self, first: Option<Pid>, process: &Process) -> bool {
        let Some((first, command)) = first.zip(process.pid) else { return false };
        processes::until_gone(&self.container, &[command]).await;
        sleep(TEARDOWN).await;
        !processes::runs_in(&self.container, first)
    }
}
