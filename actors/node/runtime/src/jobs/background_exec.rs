//! A command in a running container that has no client, and outlives the daemon.
//!
//! A [`Recorder`] runs the command. The daemon only reads its record and stops it, so a later daemon
//! goes on in the same way.

mod record;
mod recorder;

pub use record::ExecEnd;
pub use recorder::Recorder;

use crate::driver::DriverHandle;
use crate::error::is_not_found;
use crate::jobs::run_log::RunLog;
use crate::process::pid_of;
use crate::processes;
use bollard::models::ExecInspectResponse;
use futures_util::future::{BoxFuture, join_all};
use jaco_kit::task;
use jaco_model::InstanceId;
use record::{Entry, Record};
use rustix::process::Pid;
use std::path::Path;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The directory of the records, in the run directory.
const RECORDS: &str = "commands";
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The engine records this code, and never the real one, once it cannot deliver output.
const OUTPUT_BROKE: i64 = 126;

/// A command that [`crate::Engine::create_exec`] has prepared.
#[derive(Debug)]
pub struct BackgroundExec<'a> {
    driver: &'a DriverHandle,
    container: &'a str,
    exec: &'a str,
    record: Record,
}

/// The result of [`BackgroundExec::wait_for_end`].
#[derive(Debug)]
pub struct ExecResult {
    pub end: ExecEnd,
    /// It got SIGTERM, so its exit code proves nothing.
    pub was_signalled: bool,
}

impl<'a> BackgroundExec<'a> {
    /// Takes the engine's ids of the container and the command.
    pub fn new(driver: &'a DriverHandle, container: &'a str, exec: &'a str) -> BackgroundExec<'a> {
        let record = Record(driver.config().run_dir.join(RECORDS).join(exec));
        BackgroundExec { driver, container, exec, record }
    }

    /// Starts the command, whose output becomes the log of `log`.
    ///
    /// # Errors
    /// Fails if the recorder cannot start. The command has not started then.
    pub async fn start(&self, log: &InstanceId) -> std::io::Result<()> {
        let logs = self.driver.saved_logs();
        logs.save_run(log, &RunLog::default()).await;
        let recorder = Recorder {
            docker_host: self.driver.config().docker_host.clone(),
            container: self.container.to_owned(),
            exec: self.exec.to_owned(),
            record: Record(self.record.0.clone()),
            logs,
            log: log.clone(),
        };
        let permit = self.driver.between_pauses(self.container).await;
        recorder.spawn()?;
        let record = recorder.record;
        tokio::spawn(task::isolated("command-start", async move {
            while record.pid().is_none() && record.has_recorder() {
                sleep(POLL_EVERY).await;
            }
            drop(permit);
        }));
        Ok(())
    }

    /// Waits for the end of the command, whichever daemon has started it. Once `stop` completes or
    /// the container is to stop, the command gets SIGTERM, and is killed after `grace`.
    pub async fn wait_for_end(&self, stop: BoxFuture<'_, ()>, grace: Duration) -> ExecResult {
        let mut guard = self.driver.guard_command(self.container);
        let mut ended = Box::pin(self.await_end());
        let must_stop = async {
            tokio::select! {
                () = stop => {}
                () = guard.until_stop() => {}
            }
            self.await_process().await
        };
        let pid = tokio::select! {
            biased;
            end = &mut ended => return ExecResult { end, was_signalled: self.record.is_signalled() },
            pid = must_stop => pid,
        };
        let was_signalled = end_command(&self.record, self.container, pid, grace).await;
        ExecResult { end: ended.await, was_signalled }
    }

    /// Removes the record, once the result is stored elsewhere.
    pub fn forget(self) {
        self.record.remove();
    }

    async fn await_end(&self) -> ExecEnd {
        while self.record.has_recorder() {
            sleep(POLL_EVERY).await;
        }
        match self.record.end() {
            Some(end) => end,
            None => self.await_unrecorded_end().await,
        }
    }

    /// Waits for a command whose recorder has lost the engine or was killed, or that has none.
    async fn await_unrecorded_end(&self) -> ExecEnd {
        let unknown = |reason: &str| ExecEnd::Unknown(reason.to_owned());
        loop {
            let found = self.inspect().await;
            let pid = awaited_process(self.record.pid(), found.as_ref());
            processes::until_gone(self.container, pid.as_slice()).await;
            let Some(found) = found else {
                return unknown("Docker has restarted, or its container was removed");
            };
            match found.exit_code {
                Some(OUTPUT_BROKE) => {
                    return unknown("Docker has dropped its exit code with its connection");
                }
                Some(code) => return ExecEnd::Exited(code),
                None if found.running == Some(true) => sleep(POLL_EVERY).await,
                None => return unknown("the daemon or Docker stopped while it was being started"),
            }
        }
    }

    /// Returns the process of the command once it has one.
    async fn await_process(&self) -> Pid {
        loop {
            if let Some(pid) = self.record.pid() {
                return pid;
            }
            if let Some(pid) = self.inspect().await.as_ref().and_then(possible_process) {
                return pid;
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Inspects the command as soon as the engine answers. Returns `None` if it has forgotten it.
    async fn inspect(&self) -> Option<ExecInspectResponse> {
        loop {
            if let Some(engine) = self.driver.engine() {
                match engine.query_client().inspect_exec(self.exec).await {
                    Ok(found) => return Some(found),
                    Err(error) if is_not_found(&error) => return None,
                    Err(_) => {}
                }
            }
            sleep(POLL_EVERY).await;
        }
    }
}

/// Ends the recorded commands that still run in a container. A daemon that has just started may not
/// follow those of its predecessor yet.
pub(crate) async fn end_recorded(run_dir: &Path, container: &str, grace: Duration) {
    let records = Record::all_in(&run_dir.join(RECORDS));
    let mut ends = Vec::new();
    for record in &records {
        // The test for a recorder locks the file, which would fail a command that is about to start.
        if let Some(pid) = record.pid()
            && processes::runs_in(container, pid)
            && record.has_recorder()
        {
            ends.push(end_command(record, container, pid, grace));
        }
    }
    join_all(ends).await;
}

/// Ends a command and all that it has started. Returns false if it had ended by itself.
async fn end_command(record: &Record, container: &str, pid: Pid, grace: Duration) -> bool {
    if record.is_signalled() {
        // Job runners abort on a second signal.
        let _ = timeout(grace, processes::until_gone(container, &[pid])).await;
    } else if processes::runs_in(container, pid) {
        record.append(&Entry::Signalled);
        let _ = timeout(grace, processes::terminate_command(container, pid)).await;
    } else {
        return false;
    }
    processes::kill_command(container, pid);
    true
}

/// Returns the process whose end is still to come, by the record or else by the engine.
fn awaited_process(recorded: Option<Pid>, found: Option<&ExecInspectResponse>) -> Option<Pid> {
    let Some(found) = found else { return recorded };
    if may_run(found) { recorded.or(pid_of(found.pid)) } else { None }
}

fn possible_process(found: &ExecInspectResponse) -> Option<Pid> {
    if may_run(found) { pid_of(found.pid) } else { None }
}

/// The number of a process that has ended may name another one by now.
fn may_run(found: &ExecInspectResponse) -> bool {
    found.exit_code.is_none_or(|code| code == OUTPUT_BROKE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_process_is_awaited_unless_the_engine_has_its_exit_code() {
        let recorded = Pid::from_raw(7);
        for (exit_code, awaited) in
            [(None, recorded), (Some(OUTPUT_BROKE), recorded), (Some(0), None)]
        {
            let found = ExecInspectResponse { exit_code, ..ExecInspectResponse::default() };
            assert_eq!(awaited_process(recorded, Some(&found)), awaited, "{exit_code:?}");
        }
        assert_eq!(awaited_process(recorded, None), recorded);
    }
}
