//! Checks that run beside the tests, on the processor time that waiting labs leave over.

use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::parts::now;

/// The lowest priority. On Linux it is a thread's own, and its children inherit it.
const NICENESS: i32 = 19;

/// The name of each check, with its time.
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

    /// Starts the checks, unless they run. They take cargo's lock, so the tests must be built by now.
    pub(crate) fn start(&mut self) {
        let checks = std::mem::take(&mut self.checks);
        self.thread.get_or_insert_with(|| {
            thread::spawn(|| {
                rustix::process::nice(NICENESS)?;
                checks.into_iter().map(|(name, command)| Ok((name, run(name, command)?))).collect()
            })
        });
    }

    /// Waits for all checks; the first that fails is the error.
    pub(crate) fn finish(&mut self) -> Result<Times> {
        self.start();
        self.thread.take().and_then(|thread| thread.join().ok()).context("a check panicked")?
    }
}

fn run(name: &str, mut command: Command) -> Result<Duration> {
    let begun = now();
    let output = command.output().with_context(|| format!("cannot start {name}"))?;
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {}\n{text}", output.status);
    Ok(begun.elapsed())
}
