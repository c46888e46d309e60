//! A command in a running container that has no client, and outlives the daemon.

use crate::driver::DriverHandle;
use crate::engine::Engine;
use crate::error::is_not_found;
use crate::process::{self, NotStarted, Process, Signal, failed, pid_of};
use crate::processes;
use crate::run_log::RunLog;
use bollard::models::ExecInspectResponse;
use futures_util::future::BoxFuture;
use jaco_kit::Clock;
use jaco_model::InstanceId;
use jaco_runtime_core::EngineFault;
use rustix::process::Pid;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The time between the stop signal and the kill.
const GRACE: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The longest time for which output is missing from the saved log.
const SAVE_WITHIN: Duration = Duration::from_secs(1);
/// The engine records this code, and never the real one, once it cannot deliver output.
const OUTPUT_BROKE: i64 = 126;

impl DriverHandle {
    /// Starts a command that [`Engine::create_exec`] has prepared, saves its output as the log of
    /// `log`, and returns its exit code. Once `stop` completes, the command is stopped.
    pub async fn run_exec(
        &self,
        engine: Engine,
        (container, exec): (&str, &str),
        log: &InstanceId,
        stop: BoxFuture<'_, ()>,
    ) -> Result<i64, NotStarted> {
        self.saved_logs().save_run(log, &RunLog::default()).await;
        let process = process::start(engine, container.to_owned(), exec.to_owned(), None).await?;
        process.unbind();
        process.end_input().await;
        let ended = async {
            self.record(&process, log).await;
            if let Ok(code) = process.exit_code().await {
                return Ok(code.into());
            }
            self.outcome(container, exec, process.pid).await
        };
        Ok(stopping(container, process.pid, stop, Box::pin(ended)).await?)
    }

    /// Like [`DriverHandle::run_exec`] for the command of an earlier daemon, whose further output is
    /// lost. It is never started here.
    pub async fn adopt_exec(
        &self,
        exec: &str,
        stop: BoxFuture<'_, ()>,
    ) -> Result<i64, EngineFault> {
        let found = self.find_exec(exec).await?;
        let container = found.container_id.unwrap_or_default();
        // The number of a process that has ended may name another one by now.
        let may_run = found.exit_code.is_none_or(|code| code == OUTPUT_BROKE);
        let pid = if may_run { pid_of(found.pid) } else { None };
        stopping(&container, pid, stop, Box::pin(self.outcome(&container, exec, pid))).await
    }

    async fn record(&self, process: &Process, instance: &InstanceId) {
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
                    () = tokio::time::sleep_until(at) => {
                        self.saved_logs().save_run(instance, &log).await;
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
        self.saved_logs().save_run(instance, &log).await;
    }

    /// Waits for the end of a command without its output.
    async fn outcome(
        &self,
        container: &str,
        exec: &str,
        pid: Option<Pid>,
    ) -> Result<i64, EngineFault> {
        while pid.is_some_and(|pid| processes::belongs_to(container, pid)) {
            sleep(POLL_EVERY).await;
        }
        loop {
            let found = self.find_exec(exec).await?;
            match found.exit_code {
                Some(OUTPUT_BROKE) => {
                    return Err(failed(
                        "the engine dropped its exit code while the daemon was down",
                    ));
                }
                Some(code) => return Ok(code),
                None if found.running == Some(true) => sleep(POLL_EVERY).await,
                None => return Err(failed("the daemon stopped before it had started the command")),
            }
        }
    }

    /// Inspects a command as soon as the engine answers.
    async fn find_exec(&self, exec: &str) -> Result<ExecInspectResponse, EngineFault> {
        loop {
            if let Some(engine) = self.engine() {
                match engine.query_client().inspect_exec(exec).await {
                    Ok(found) => return Ok(found),
                    Err(error) if is_not_found(&error) => {
                        return Err(failed("its container was removed, or the engine forgot it"));
                    }
                    Err(_) => {}
                }
            }
            sleep(POLL_EVERY).await;
        }
    }
}

/// Waits for `ended`. After `stop`, signals the command, and then kills all that it has started.
async fn stopping(
    container: &str,
    pid: Option<Pid>,
    stop: BoxFuture<'_, ()>,
    mut ended: BoxFuture<'_, Result<i64, EngineFault>>,
) -> Result<i64, EngineFault> {
    let Some(pid) = pid else { return ended.await };
    tokio::select! {
        result = &mut ended => return result,
        () = stop => {}
    }
    processes::signal_group(container, pid, Signal::TERM);
    let in_time = timeout(GRACE, &mut ended).await;
    processes::kill_command(container, pid);
    match in_time {
        Ok(result) => result,
        Err(_) => ended.await,
    }
}
