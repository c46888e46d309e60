//! The client that commits to a ledger, and its record of what the server has acknowledged.

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

use super::START_TIMEOUT;
use crate::until_true;

/// The number of commits that shows that a server works.
const SOME_COMMITS: usize = 50;

/// A running client. Dropping it ends the client.
#[derive(Debug)]
pub struct Writer {
    process: Child,
    commits: Arc<Mutex<Vec<Commit>>>,
}

/// An entry that the server has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    pub number: u64,
    /// The time of the acknowledgement, since the start of the writer.
    pub time: Duration,
    /// The same time by the machine's clock, which all hosts of a lab share.
    pub acknowledged_at: SystemTime,
}

impl Writer {
    /// Runs the writer on the machine, for a server in another image than the ledger's. The shell
    /// script `session` opens a session, with one of `servers` as `$1`.
    pub fn through(session: &str, servers: &[String], interval: Duration) -> Result<Writer> {
        let mut python = Command::new("/usr/bin/python3");
        python.args(["-c", include_str!("ledger_writer.py"), &servers.join(",")]);
        python.arg(interval.as_secs_f64().to_string()).args(["sh", "-c", session, "sh"]);
        Writer::start(python)
    }

    pub(crate) fn start(mut command: Command) -> Result<Writer> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().context("cannot start the writer")?;
        let output = process.stdout.take().context("no stdout")?;
        let writer = Writer { process, commits: Arc::default() };
        let commits = Arc::clone(&writer.commits);
        thread::spawn(move || record(output, &commits));
        Ok(writer)
    }

    /// Returns all commits so far, oldest first.
    #[must_use]
    pub fn commits(&self) -> Vec<Commit> {
        lock(&self.commits).clone()
    }

    /// Waits until the server has acknowledged some more commits, and returns all.
    pub fn await_more(&self) -> Result<Vec<Commit>> {
        let enough = lock(&self.commits).len() + SOME_COMMITS;
        until_true("more commits", START_TIMEOUT, || Ok(lock(&self.commits).len() >= enough))?;
        Ok(self.commits())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // `wait` closes the input, which ends the client. `drop` cannot report an error.
        let _ = self.process.wait();
    }
}

impl Commit {
    /// Returns the longest time between two of these commits, which is the downtime for the client.
    #[must_use]
    pub fn longest_gap(commits: &[Commit]) -> Duration {
        let gaps =
            commits.array_windows().map(|[earlier, later]| later.time.saturating_sub(earlier.time));
        gaps.max().unwrap_or_default()
    }

    /// Returns those of these commits, oldest first, that were acknowledged before `time`.
    #[must_use]
    pub fn before(commits: &[Commit], time: SystemTime) -> &[Commit] {
        &commits[..commits.partition_point(|commit| commit.acknowledged_at < time)]
    }

    fn parse(line: &str) -> Option<Commit> {
        let mut fields = line.split(' ').map(|field| field.parse::<u64>().ok());
        let number = fields.next()??;
        let time = Duration::from_millis(fields.next()??);
        let acknowledged_at = UNIX_EPOCH + Duration::from_nanos(fields.next()??);
        Some(Commit { number, time, acknowledged_at })
    }
}

fn record(output: ChildStdout, commits: &Mutex<Vec<Commit>>) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        lock(commits).extend(Commit::parse(&line));
    }
}

fn lock(commits: &Mutex<Vec<Commit>>) -> MutexGuard<'_, Vec<Commit>> {
    commits.lock().unwrap_or_else(PoisonError::into_inner)
}
