//! Memory per idle connection.

use std::time::Duration;

use anyhow::Result;
use jaco_lab::until;

use super::load::{HttpProtocol, idle_command};
use super::proxies::Proxy;
use super::testbed::{Testbed, open_files};
use crate::measure::{rss_mb, sleep};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "h2load opens 4,000 connections to a new proxy process and sends \
    one request on each. The figure is the growth of the RSS per connection.";

const CONNECTIONS: usize = 4_000;
/// Timeout for opening all connections.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the last requests to complete.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// HTTP/2 has no goal because a client needs only one such connection.
pub(super) fn measure(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    for (protocol, name, goal) in [
        (HttpProtocol::Http1, "memory of an idle connection", Goal::AtMost(20.0)),
        (HttpProtocol::Https, "memory of an idle TLS connection", Goal::AtMost(20.0)),
        (HttpProtocol::Http2, "memory of an idle HTTP/2 connection", Goal::None),
    ] {
        let ours = memory(testbed, Proxy::Jaco, protocol)?;
        let theirs = memory(testbed, Proxy::Nginx, protocol)?;
        reporter.record(&Figure {
            name: name.into(),
            value: ours,
            unit: "KiB",
            peer: Some(("nginx", theirs)),
            goal,
        })?;
    }
    Ok(())
}

/// Returns the memory growth of a new process per connection, in KiB.
fn memory(testbed: &Testbed, proxy: Proxy, protocol: HttpProtocol) -> Result<f64> {
    let mut process = proxy.start(testbed)?;
    let (files, before) = (open_files(process.pid())?, rss_mb(process.pid())?);
    let mut clients =
        testbed.start_unmeasured(idle_command(testbed, proxy, protocol, CONNECTIONS))?;
    until("all connections", TIMEOUT, || {
        clients.check()?;
        Ok((open_files(process.pid())? >= files + CONNECTIONS).then_some(()))
    })?;
    sleep(SETTLE_TIME);
    clients.check()?;
    let after = rss_mb(process.pid())?;
    process.check()?;
    Ok((after - before) * 1e6 / 1_024.0 / CONNECTIONS as f64)
}
