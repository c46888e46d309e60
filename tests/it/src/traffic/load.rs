//! Steady requests for the route `shop.test`, through the ingress of one host.

use std::io::Write;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, probe_binary, until};

/// 100 requests per second on ten connections.
#[derive(Debug)]
pub struct Load {
    host: String,
    child: Child,
}

impl Load {
    pub fn start(host: &Host) -> Result<Load> {
        Load::for_seconds(host, "300")
    }

    /// Waits until the host serves the route for a second without a failure.
    pub fn until_served(host: &Host, timeout: Duration) -> Result<()> {
        until("an answer", timeout, || {
            Ok(Load::for_seconds(host, "1")?.child.wait()?.success().then_some(()))
        })
    }

    /// Ends the load, and checks that no request has failed.
    pub fn finish(mut self) -> Result<()> {
        self.child.stdin.take().context("no stdin")?.write_all(b"stop\n")?;
        let output = self.child.wait_with_output()?;
        let report = String::from_utf8_lossy(&output.stdout);
        ensure!(
            report.contains(" failed 0") && !report.contains("good 0 "),
            "{}: {report}",
            self.host
        );
        Ok(())
    }

    fn for_seconds(host: &Host, seconds: &str) -> Result<Load> {
        let mut command = host.command(probe_binary()?);
        command.args([
            "client",
            "load",
            "get",
            "10",
            "100",
            seconds,
            "http://127.0.0.1/",
            "shop.test",
        ]);
        command.env("PROBE_TIMEOUT_MS", "30000").stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(Stdio::null()).spawn().context("cannot start a load")?;
        Ok(Load { host: host.name().to_owned(), child })
    }
}
