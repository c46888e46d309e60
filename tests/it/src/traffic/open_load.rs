//! An open-loop load on a real site: 20 reads, writes and uploads a second, and the outcome of each.
//!
//! The requests come from the site's [`User`], each on a connection of its own and with a timeout of 45 s.

use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::applications::User;
use jaco_lab::ledger::Commit;
use jaco_lab::{ChildGuard, until_true};

use crate::pause::now;

/// This many successes in a row, which take two seconds, show that the site works.
const STEADY_REQUESTS: usize = 40;

/// Timeout for a site to work again. It outlasts a request hold and the timeouts that follow it.
const STEADY_TIMEOUT: Duration = Duration::from_mins(2);

const FAILURES_SHOWN: usize = 5;

/// A running load. Dropping it ends the load.
#[derive(Debug)]
pub struct OpenLoad {
    process: ChildGuard,
    lines: Receiver<String>,
    traffic: Traffic,
}

/// The requests of a load that have ended, in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub struct Traffic(Vec<Exchange>);

/// A request and its outcome.
#[derive(Clone, Debug)]
struct Exchange {
    kind: Kind,
    number: u64,
    sent_at: SystemTime,
    wait: Duration,
    failure: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Read,
    Write,
    Upload,
    /// The application works on it for 25 s.
    Slow,
}

impl OpenLoad {
    /// Runs `work` under load, and goes on until the site works again.
    ///
    /// The load is steady before `work` begins. Earlier requests, which warm the site up, are left out.
    pub fn during<T>(
        user: &User,
        work: impl FnOnce(&mut OpenLoad) -> Result<T>,
    ) -> Result<(Traffic, T)> {
        OpenLoad::of_command(user.load_command(), work)
    }

    /// Like [`OpenLoad::during`], with the command that sends the load.
    pub fn of_command<T>(
        command: Command,
        work: impl FnOnce(&mut OpenLoad) -> Result<T>,
    ) -> Result<(Traffic, T)> {
        let mut load = OpenLoad::start(command)?;
        load.await_steady().context("before the work")?;
        let began = now();
        let worked = work(&mut load)?;
        load.await_steady().context("after the work")?;
        let mut traffic = load.finish()?;
        traffic.0.retain(|exchange| exchange.ended_at() >= began);
        Ok((traffic, worked))
    }

    fn start(mut command: Command) -> Result<OpenLoad> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = ChildGuard(command.spawn().context("cannot start the load")?);
        let output = BufReader::new(process.stdout.take().context("no stdout")?);
        let (sender, lines) = mpsc::channel();
        // A full pipe would stall the load while the work runs.
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(OpenLoad { process, lines, traffic: Traffic::default() })
    }

    /// Sends one more request, on which the application works for 25 s.
    pub fn send_slow_request(&mut self) -> Result<()> {
        Ok(self.process.stdin.as_mut().context("no stdin")?.write_all(b"\n")?)
    }

    fn await_steady(&mut self) -> Result<()> {
        let called_at = now();
        until_true("answers without a failure", STEADY_TIMEOUT, || {
            ensure!(self.process.try_wait()?.is_none(), "the load has ended");
            self.lines.try_iter().try_for_each(|line| self.traffic.add(&line))?;
            Ok(self.traffic.is_steady_since(called_at))
        })
        .with_context(|| self.traffic.to_string())
    }

    /// Sends no more requests, and waits for the running ones.
    fn finish(mut self) -> Result<Traffic> {
        // `wait` closes the input, which ends the load.
        let status = self.process.wait()?;
        ensure!(status.success(), "the load has ended with {status}");
        self.lines.iter().try_for_each(|line| self.traffic.add(&line))?;
        Ok(self.traffic)
    }
}

impl Traffic {
    #[must_use]
    pub fn n_requests(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn n_failed(&self) -> usize {
        self.failed().count()
    }

    /// Returns the longest time until an answer or an error, apart from the slow request.
    #[must_use]
    pub fn longest_wait(&self) -> Duration {
        let ordinary = self.0.iter().filter(|exchange| exchange.kind != Kind::Slow);
        ordinary.map(|exchange| exchange.wait).max().unwrap_or_default()
    }

    /// Returns the requests that were sent at `time` or later.
    #[must_use]
    pub fn sent_since(&self, time: SystemTime) -> Traffic {
        Traffic(self.0.iter().filter(|exchange| exchange.sent_at >= time).cloned().collect())
    }

    /// Returns the writes and uploads that the site has acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> Vec<Commit> {
        let is_stored = |exchange: &&Exchange| {
            matches!(exchange.kind, Kind::Write | Kind::Upload) && exchange.failure.is_none()
        };
        let commit = |exchange: &Exchange| Commit {
            number: exchange.number,
            time: self.offset_of(exchange) + exchange.wait,
            acknowledged_at: exchange.ended_at(),
        };
        self.0.iter().filter(is_stored).map(commit).collect()
    }

    /// Adds a line of the load's output.
    fn add(&mut self, line: &str) -> Result<()> {
        let exchange = Exchange::parse(line).with_context(|| format!("the line {line:?}"))?;
        let place = self.0.partition_point(|earlier| earlier.sent_at <= exchange.sent_at);
        self.0.insert(place, exchange);
        Ok(())
    }

    fn is_steady_since(&self, time: SystemTime) -> bool {
        let is_good = |exchange: &&Exchange| exchange.sent_at >= time && exchange.failure.is_none();
        self.0.iter().rev().take_while(is_good).count() >= STEADY_REQUESTS
    }

    fn failed(&self) -> impl Iterator<Item = (&Exchange, &String)> {
        self.0.iter().filter_map(|exchange| Some((exchange, exchange.failure.as_ref()?)))
    }

    /// Returns the time from the first request to this one.
    fn offset_of(&self, exchange: &Exchange) -> Duration {
        exchange.sent_at.duration_since(self.0[0].sent_at).unwrap_or_default()
    }
}

/// Shows the counts, and a line for each of the first failures.
impl fmt::Display for Traffic {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} of {} requests failed, longest wait {:.1} s",
            self.n_failed(),
            self.n_requests(),
            self.longest_wait().as_secs_f64()
        )?;
        for (exchange, failure) in self.failed().take(FAILURES_SHOWN) {
            write!(
                out,
                "\n    {:?} sent at {:.2} s failed after {:.2} s: {failure}",
                exchange.kind,
                self.offset_of(exchange).as_secs_f64(),
                exchange.wait.as_secs_f64()
            )?;
        }
        Ok(())
    }
}

impl Exchange {
    fn parse(line: &str) -> Result<Exchange> {
        let [kind, number, sent_ns, wait_ns, failure] = Vec::from_iter(line.splitn(5, ' '))[..]
        else {
            bail!("it lacks a field");
        };
        let kind = match kind {
            "read" => Kind::Read,
            "write" => Kind::Write,
            "upload" => Kind::Upload,
            "slow" => Kind::Slow,
            _ => bail!("it has an unknown kind"),
        };
        Ok(Exchange {
            kind,
            number: number.parse()?,
            sent_at: UNIX_EPOCH + Duration::from_nanos(sent_ns.parse()?),
            wait: Duration::from_nanos(wait_ns.parse()?),
            failure: (!failure.is_empty()).then(|| failure.to_owned()),
        })
    }

    fn ended_at(&self) -> SystemTime {
        self.sent_at + self.wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_waits_and_writes_are_read_in_the_order_of_sending() {
        let mut traffic = Traffic::default();
        for line in [
            "write 3 3000000000 100000000 Refused('POST /: 503')",
            "read 1 1000000000 2500000000 ",
            "upload 2 2000000000 1800000000 ",
            "slow 0 1500000000 25000000000 ",
        ] {
            traffic.add(line).unwrap();
        }
        let expected = "1 of 4 requests failed, longest wait 2.5 s\n    \
            Write sent at 2.00 s failed after 0.10 s: Refused('POST /: 503')";
        assert_eq!(traffic.to_string(), expected);
        assert_eq!(Vec::from_iter(traffic.acknowledged().iter().map(|write| write.number)), [2]);
        assert_eq!(traffic.sent_since(UNIX_EPOCH + Duration::from_secs(2)).n_requests(), 2);
        assert!(traffic.add("read 4 4000000000").is_err());
    }
}
