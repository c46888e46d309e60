//! Commands inside running containers: hooks and exec probes.

use crate::engine::Engine;
use crate::error::{fault, last_512};
use crate::processes;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::ExecConfig;
use futures_util::StreamExt as _;
use jaco_kit::task;
use jaco_model::Millis;
use jaco_model::spec::Hook;
use jaco_runtime_core::{EngineFault, ExecOutcome};
use rustix::process::Pid;

/// Output kept while a command runs; enough for the last 512 bytes that are reported.
const OUTPUT_MAX: usize = 4096;

impl Engine {
    /// Runs a command to completion, or kills it after `timeout`.
    pub(crate) async fn exec(
        &self,
        container: &str,
        hook: &Hook,
        timeout: Millis,
    ) -> Result<ExecOutcome, EngineFault> {
        let environment = hook.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let config = ExecConfig {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(hook.command.clone()),
            user: hook.user.clone(),
            privileged: Some(hook.privileged),
            working_dir: hook.working_dir.clone(),
            env: Some(environment.collect()),
            ..ExecConfig::default()
        };
        let created = self.query_client().create_exec(container, config).await;
        let exec = created.map_err(|error| fault("exec", &error))?.id;
        let mut output = Vec::new();
        match tokio::time::timeout(timeout.std(), self.run_exec(&exec, &mut output)).await {
            Ok(ran) => ran?,
            Err(_) => {
                self.kill_exec(container, &exec).await;
                let output = last_512(&String::from_utf8_lossy(&output));
                return Err(EngineFault {
                    op: "exec",
                    reason: format!("timed out after {timeout} {output}").trim_end().to_owned(),
                    retry: true,
                });
            }
        }
        let ended = self.query_client().inspect_exec(&exec).await;
        let ended = ended.map_err(|error| fault("exec", &error))?;
        Ok(ExecOutcome {
            exit_code: ended.exit_code.unwrap_or_default(),
            output: last_512(&String::from_utf8_lossy(&output)),
        })
    }

    /// Starts the command and reads until it closes its output.
    async fn run_exec(&self, exec: &str, output: &mut Vec<u8>) -> Result<(), EngineFault> {
        // Without options, the library would first inspect the command.
        let options = Some(StartExecOptions::default());
        let started = self.command_client().start_exec(exec, options).await;
        let started = started.map_err(|error| fault("exec", &error))?;
        let StartExecResults::Attached { output: mut frames, input: _open } = started else {
            return Ok(());
        };
        while let Some(frame) = frames.next().await {
            let frame = frame.map_err(|error| fault("exec", &error))?;
            output.extend_from_slice(&frame.into_bytes());
            // Trim at twice the limit, to avoid moving the buffer for every frame.
            if output.len() > 2 * OUTPUT_MAX {
                output.drain(..output.len() - OUTPUT_MAX);
            }
        }
        Ok(())
    }

    async fn kill_exec(&self, container: &str, exec: &str) {
        let Ok(state) = self.query_client().inspect_exec(exec).await else { return };
        if state.running != Some(true) {
            return;
        }
        let pid = state.pid.and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        let Some(pid) = pid else { return };
        let container = container.to_owned();
        task::blocking(move || processes::kill_command(&container, pid)).await;
    }
}
