//! Times the phases of a CI or test run.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::workspace::step;

/// The durations of the finished phases and the start of the current one.
#[derive(Debug)]
pub(crate) struct Phases {
    ended: Vec<(&'static str, Duration)>,
    started: Instant,
}

impl Phases {
    /// Starts the first phase.
    pub(crate) fn begin() -> Self {
        Self { ended: Vec::new(), started: now() }
    }

    /// Records the current phase under `name` and starts the next.
    pub(crate) fn end(&mut self, name: &'static str) {
        self.ended.push((name, self.started.elapsed()));
        self.started = now();
    }

    /// Runs a command that must succeed as one phase.
    pub(crate) fn run(&mut self, name: &'static str, command: &mut Command) -> Result<()> {
        step(name, command)?;
        self.end(name);
        Ok(())
    }

    /// Returns the finished phases as a table, and forgets them.
    pub(crate) fn take_table(&mut self) -> String {
        let all: f64 = self.ended.iter().map(|(_, time)| time.as_secs_f64()).sum();
        let mut table = format!("{all:>7.0} s  in total, of which\n");
        for (name, time) in self.ended.drain(..) {
            let time = time.as_secs_f64();
            table += &format!("{time:>7.0} s  {:>3.0} %  {name}\n", 100.0 * time / all);
        }
        table
    }
}

#[expect(clippy::disallowed_methods, reason = "tasks report their wall time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
