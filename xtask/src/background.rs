//! Runs checks at idle priority during the tests, which spend most of their time waiting for labs.

use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::phases::now;
use crate::workspace::root;

/// Runs its arguments under `SCHED_IDLE` and terminates them when this program exits. With
/// autogroups the kernel divides CPU time between sessions first, so the session needs the lowest
/// priority too.
const WHEN_IDLE: &str =
    r#"echo 19 >/proc/self/autogroup; exec setpriv --pdeathsig TERM chrt --idle 0 "$@""#;

/// The name and duration of each check.
pub(crate) type Times = Vec<(&'static str, Duration)>;

/// Commands that run one after another.
#[derive(Debug, Default)]
pub(crate) struct Background {
    checks: Vec<(&'static str, Command)>,
    thread: Option<JoinHandle<Result<Times>>>,
}

impl Background {
    pub(crate) fn add(&mut self, name: &'static str, command: Command) {
        self.checks.push((name, command));
    }

    /// Starts the checks if they are not running. They take cargo's lock, so build the tests first.
    pub(crate) fn start(&mut self) {
        let checks = std::mem::take(&mut self.checks);
        self.thread.get_or_insert_with(|| {
            thread::spawn(|| {
                checks.into_iter().map(|(name, command)| Ok((name, run(name, &command)?))).collect()
            })
        });
    }

    /// Waits for the checks and returns the first failure.
    pub(crate) fn finish(&mut self) -> Result<Times> {
        self.start();
        self.thread.take().and_then(|thread| thread.join().ok()).context("a check panicked")?
    }
}

fn run(name: &str, check: &Command) -> Result<Duration> {
    let mut command = Command::new("setsid");
    command
        .args(["--wait", "sh", "-c", WHEN_IDLE, name])
        .arg(check.get_program())
        .args(check.get_args());
    command.current_dir(root()?);
    for (key, value) in check.get_envs() {
        match value {
            Some(value) => command.env(key, value),
            None => command.env_remove(key),
        };
    }
    let started = now();
    let output = command.output().with_context(|| format!("cannot start {name}"))?;
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {}\n{text}", output.status);
    Ok(started.elapsed())
}
