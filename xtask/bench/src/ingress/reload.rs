//! Route changes: the time until they take effect, and their impact on running requests.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::RunOptions;
use super::load::{HttpProtocol, Latencies, fixed_rate_command};
use super::proxies::{NAME, Proxy, Routes, nginx};
use super::requests::MANY_ROUTES;
use super::testbed::{JacoProxy, Testbed};
use crate::measure::{median, ms, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "One route is added to 10,000. The first figure times the ingress \
    core alone. The second runs from the table swap (SIGHUP for nginx) until a new connection \
    gets a response from the new route. Both are medians.";

pub(super) const CHANGES_METHOD: &str = "h2load sends 5,000 HTTP/1.1 requests per second while a \
    table of 10,000 routes is replaced every second. The baseline is the mean of the same load \
    without changes before and after.";

/// Timeout for a new route to respond.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Reloads per round.
const TIMES: u64 = 3;

pub(super) fn measure(
    testbed: &Testbed,
    options: RunOptions,
    reporter: &mut Reporter,
) -> Result<()> {
    let mut ours = JacoProxy::start(testbed)?;
    ours.send(&format!("routes {MANY_ROUTES}"))?;
    let peer = testbed.start_measured(nginx(testbed, true, &Routes::new(MANY_ROUTES, 0))?)?;
    testbed.wait_for(Proxy::Nginx.http())?;
    let pid = peer.pid.to_string();
    let (mut jaco_times, mut nginx_times) = (Vec::new(), Vec::new());
    for fresh in 1..=options.rounds as u64 * TIMES {
        ours.send(&format!("prepare {fresh}"))?;
        let clock = stopwatch();
        ours.send("serve")?;
        wait_for_route(testbed, Proxy::Jaco, fresh)?;
        jaco_times.push(ms(clock()));
        // This only rewrites the configuration file.
        nginx(testbed, true, &Routes::new(MANY_ROUTES, fresh))?;
        let mut signal = Command::new("kill");
        signal.args(["-HUP", &pid]);
        let clock = stopwatch();
        testbed.output(signal)?;
        wait_for_route(testbed, Proxy::Nginx, fresh)?;
        nginx_times.push(ms(clock()));
        // Let the old nginx worker exit.
        sleep(Duration::from_millis(200));
    }
    reporter.record(&Figure {
        name: "table swap with 10,000 routes until the new route responds".into(),
        value: median(&mut jaco_times),
        unit: "ms",
        peer: Some(("nginx -s reload", median(&mut nginx_times))),
        goal: Goal::AtMost(50.0),
    })
}

fn wait_for_route(testbed: &Testbed, proxy: Proxy, fresh: u64) -> Result<()> {
    testbed.run(move || {
        let clock = stopwatch();
        while status(proxy.http(), fresh)? != "302" {
            ensure!(clock() < TIMEOUT, "{} does not serve the new route", proxy.name());
        }
        Ok(())
    })
}

/// Requests `/fresh-{fresh}` on a new connection and returns the status code.
fn status(port: u16, fresh: u64) -> Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request =
        format!("GET /fresh-{fresh} HTTP/1.1\r\nHost: {NAME}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response.split(' ').nth(1).ok_or_else(|| anyhow!("no response"))?;
    Ok(status.to_owned())
}

pub(super) fn measure_changes(
    testbed: &Testbed,
    options: RunOptions,
    reporter: &mut Reporter,
) -> Result<()> {
    let mut ours = JacoProxy::start(testbed)?;
    ours.send(&format!("routes {MANY_ROUTES}"))?;
    testbed.wait_for(Proxy::Jaco.http())?;
    // The baseline runs half before and half after, to cancel out drift in the machine's speed.
    let mut before = under_load(testbed, options.changes.div_ceil(2), None)?;
    let mut during = under_load(testbed, options.changes, Some(&mut ours))?;
    let mut after = under_load(testbed, options.changes.div_ceil(2), None)?;
    let failed = before.failed + during.failed + after.failed;
    let baseline = f64::midpoint(ms(before.p99()), ms(after.p99()));
    let peer = Some(("without changes", baseline));
    let (name, value) = ("p99 with a change of 10,000 routes each second", ms(during.p99()));
    let goal = Goal::RatioAtMost(1.1);
    reporter.record(&Figure { name: name.into(), value, unit: "ms", peer, goal })?;
    reporter.record(&Figure {
        name: format!("failures in {} requests during changes", during.len()).into(),
        value: failed as f64,
        unit: "",
        peer: None,
        goal: Goal::AtMost(0.0),
    })
}

fn under_load(
    testbed: &Testbed,
    seconds: u64,
    mut changing: Option<&mut JacoProxy>,
) -> Result<Latencies> {
    let log = testbed.directory.join("times");
    let _absent = std::fs::remove_file(&log);
    let length = Duration::from_secs(seconds);
    let command = fixed_rate_command(testbed, Proxy::Jaco, HttpProtocol::Http1, length, &log);
    thread::scope(|scope| {
        let load = scope.spawn(move || testbed.output(command));
        let mut fresh = 0;
        while !load.is_finished() {
            sleep(Duration::from_secs(1));
            if let Some(ours) = &mut changing {
                fresh += 1;
                ours.send(&format!("prepare {fresh}"))?;
                ours.send("serve")?;
            }
        }
        load.join().map_err(|_| anyhow!("a client panicked"))?
    })?;
    Latencies::read(&log)
}
