//! The HTTP load of the labs with the probe: its open-loop generator, and its report.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, probe_binary, until};

/// A running load.
#[derive(Debug)]
pub struct Load {
    command: Command,
    child: Child,
}

/// The kind and rate of the requests of a [`Load`].
#[derive(Clone, Copy, Debug)]
pub struct Requests<'a> {
    /// `get`, `post`, `ws`, or `fresh` for a GET on a connection of its own.
    pub method: &'a str,
    /// The host and port to connect to.
    pub server: &'a str,
    pub domain: &'a str,
    pub path: &'a str,
    pub connections: u32,
    pub per_second: u32,
    /// `None` goes on until [`Load::finish`], however long the observed work takes on this machine.
    pub seconds: Option<u32>,
    /// `None` leaves the probe's default.
    pub timeout_ms: Option<u32>,
}

/// The counts of a load that has ended.
#[derive(Debug)]
pub struct LoadReport {
    pub good: u64,
    pub failed: u64,
    /// The connections that the server had closed, which is no failure.
    pub reopened: u64,
    /// The first hundred failures, as (send time in seconds since the start, reason).
    pub failures: Vec<(f64, String)>,
}

impl Requests<'_> {
    /// The timeout is long: a request that waits for a lost node is slow but has not failed.
    pub const STEADY: Requests<'static> = Requests {
        method: "get",
        server: "127.0.0.1",
        domain: "shop.test",
        path: "/",
        connections: 10,
        per_second: 100,
        seconds: None,
        timeout_ms: Some(30_000),
    };

    pub fn start_on(self, host: &Host) -> Result<Load> {
        self.start_with(host.command(probe_binary()?))
    }

    /// Starts the load in a container of the probe's image.
    pub fn start_in(self, host: &Host, container: &str) -> Result<Load> {
        // The variable is passed on only if the load has a timeout.
        let exec = ["exec", "-i", "--env", "PROBE_TIMEOUT_MS", container, "/probe"];
        self.start_with(host.docker(exec))
    }

    /// Starts the load with a command that runs the probe, such as a `docker exec`.
    fn start_with(self, mut command: Command) -> Result<Load> {
        let seconds = self.seconds.map_or("endless".to_owned(), |seconds| seconds.to_string());
        command.args(["client", "load", self.method]);
        command.args([self.connections.to_string(), self.per_second.to_string(), seconds]);
        command.arg(format!("http://{}{}", self.server, self.path)).arg(self.domain);
        if let Some(timeout_ms) = self.timeout_ms {
            command.env("PROBE_TIMEOUT_MS", timeout_ms.to_string());
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Load { child: command.spawn().context("cannot start a load")?, command })
    }
}

impl Load {
    /// Starts [`Requests::STEADY`] through the ingress of a host.
    pub fn start(host: &Host) -> Result<Load> {
        Requests::STEADY.start_on(host)
    }

    /// Waits until the host serves the route for a second without a failure.
    pub fn until_served(host: &Host, timeout: Duration) -> Result<()> {
        let requests = Requests { seconds: Some(1), ..Requests::STEADY };
        until("an answer", timeout, || Ok(requests.start_on(host)?.succeeds().ok()))
    }

    /// `docker exec` can take longer than the work that the load is to observe.
    pub(crate) fn await_start(&mut self) -> Result<()> {
        self.child.stdin.as_mut().context("no stdin")?.write_all(b"ping\n")?;
        let mut answer = *b"pong\n";
        let output = self.child.stdout.as_mut().context("no stdout")?;
        output.read_exact(&mut answer).context("a load has ended")
    }

    /// Ends the load, and checks that no request has failed.
    pub fn finish(mut self) -> Result<()> {
        self.send_stop()?;
        self.succeeds()
    }

    /// Ends the load, and returns its counts.
    pub fn stop(mut self) -> Result<LoadReport> {
        self.send_stop()?;
        self.report()
    }

    fn send_stop(&mut self) -> Result<()> {
        Ok(self.child.stdin.take().context("no stdin")?.write_all(b"stop\n")?)
    }

    /// Waits for the planned end, and checks that no request has failed.
    pub fn succeeds(self) -> Result<()> {
        let command = format!("{:?}", self.command);
        let report = self.report()?;
        ensure!(report.good > 0 && report.failed == 0, "{command}: {report:?}");
        Ok(())
    }

    /// Waits for the planned end.
    pub fn report(self) -> Result<LoadReport> {
        let output = String::from_utf8(self.child.wait_with_output()?.stdout)?;
        let mut words = output.split_ascii_whitespace();
        let mut after = |word: &str| {
            words.find(|found| *found == word)?;
            words.next()?.parse().ok()
        };
        let (good, failed, reopened) = (after("good"), after("failed"), after("reopened"));
        let failures = output.lines().filter_map(|line| {
            let (at, why) = line.strip_prefix("failed sent at ")?.split_once(" s: ")?;
            Some((at.parse().ok()?, why.to_owned()))
        });
        Ok(LoadReport {
            good: good.with_context(|| format!("no number of answers in {output:?}"))?,
            failed: failed.context("no number of failures")?,
            reopened: reopened.context("no number of reopened connections")?,
            failures: failures.collect(),
        })
    }
}
