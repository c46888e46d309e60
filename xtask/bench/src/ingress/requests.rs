//! Request throughput, CPU time and latency, and throughput with many routes.

use std::time::Duration;

use anyhow::Result;

use super::RunOptions;
use super::load::{HttpProtocol, measure_latency, measure_throughput};
use super::proxies::{NAME, PATHS, Proxy, RunningProxy, host_name, path_name};
use super::testbed::{JacoProxy, Testbed, write};
use crate::measure::{cpu_seconds, median, ms};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The proxies take turns on one CPU. The clients and an nginx \
    upstream with a 40-byte response share a second CPU. Throughput is measured with 64 \
    concurrent requests (wrk; h2load for HTTP/2), latency with h2load at a fixed rate. Figures \
    are medians of the rounds.";

pub(super) const ROUTES_METHOD: &str = "wrk cycles through 1,000 hosts with 10 paths and one \
    service each, on 64 connections. The baseline sends the same paths to one route. The proxy \
    has one CPU. Figures are medians of alternating rounds.";

/// Number of routes in a large cluster.
pub(super) const MANY_ROUTES: usize = 10_000;

/// The results of one proxy in all rounds.
#[derive(Default)]
struct Samples {
    per_second: Vec<f64>,
    micros_each: Vec<f64>,
    p99: Vec<f64>,
}

pub(super) fn measure(
    testbed: &Testbed,
    options: RunOptions,
    reporter: &mut Reporter,
) -> Result<()> {
    let mut proxies = Vec::new();
    for proxy in Proxy::ALL {
        proxies.push((proxy, proxy.start(testbed)?));
    }
    for protocol in HttpProtocol::ALL {
        let mut all: Vec<Samples> = proxies.iter().map(|_| Samples::default()).collect();
        for _ in 0..options.rounds {
            for ((proxy, process), samples) in proxies.iter_mut().zip(&mut all) {
                measure_round(testbed, *proxy, process, protocol, options.length, samples)?;
            }
        }
        let mut all = all.iter_mut();
        let Some(ours) = all.next() else { continue };
        for (peer, samples) in Proxy::ALL.into_iter().skip(1).zip(all) {
            report(reporter, protocol, ours, peer, samples)?;
        }
    }
    Ok(())
}

fn measure_round(
    testbed: &Testbed,
    proxy: Proxy,
    process: &mut RunningProxy,
    protocol: HttpProtocol,
    length: Duration,
    samples: &mut Samples,
) -> Result<()> {
    let before = cpu_seconds(process.pid())?;
    let rate = measure_throughput(testbed, proxy, protocol, length, None)?;
    let used = cpu_seconds(process.pid())? - before;
    process.check()?;
    samples.per_second.push(rate.per_second);
    samples.micros_each.push(used * 1e6 / rate.requests);
    let mut times = measure_latency(testbed, proxy, protocol, length)?;
    samples.p99.push(ms(times.p99()));
    Ok(())
}

fn report(
    reporter: &mut Reporter,
    protocol: HttpProtocol,
    ours: &mut Samples,
    peer: Proxy,
    theirs: &mut Samples,
) -> Result<()> {
    let (rate, time) = match peer {
        Proxy::Jaco | Proxy::Haproxy => (Goal::None, Goal::None),
        Proxy::Nginx => match protocol {
            HttpProtocol::Http1 => (Goal::RatioAtLeast(1.1), Goal::RatioAtMost(1.11)),
            HttpProtocol::Https => (Goal::RatioAtLeast(0.9), Goal::RatioAtMost(0.9)),
            HttpProtocol::Http2 => (Goal::RatioAtLeast(0.9), Goal::RatioAtMost(1.11)),
        },
        Proxy::Caddy => (Goal::RatioAtLeast(1.5), Goal::None),
    };
    let name = protocol.name();
    let of = |value: &mut Vec<f64>, other: &mut Vec<f64>| (median(value), median(other));
    for (what, unit, goal, (value, other)) in [
        ("requests", "1/s", rate, of(&mut ours.per_second, &mut theirs.per_second)),
        (
            "CPU time per request",
            "us",
            Goal::None,
            of(&mut ours.micros_each, &mut theirs.micros_each),
        ),
        ("p99 at 5,000 requests/s", "ms", time, of(&mut ours.p99, &mut theirs.p99)),
    ] {
        let name = format!("{name}: {what}").into();
        reporter.record(&Figure { name, value, unit, peer: Some((peer.name(), other)), goal })?;
    }
    Ok(())
}

pub(super) fn measure_routes(
    testbed: &Testbed,
    options: RunOptions,
    reporter: &mut Reporter,
) -> Result<()> {
    let mut ours = JacoProxy::start(testbed)?;
    testbed.wait_for(Proxy::Jaco.http())?;
    let one = write(&testbed.directory, "one.lua", &script(|_| NAME.to_owned()))?;
    let many = write(&testbed.directory, "many.lua", &script(host_name))?;
    let (mut one_route, mut many_routes) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        for (routes, script, samples) in
            [(1, &one, &mut one_route), (MANY_ROUTES, &many, &mut many_routes)]
        {
            ours.send(&format!("routes {routes}"))?;
            let protocol = HttpProtocol::Http1;
            let rate =
                measure_throughput(testbed, Proxy::Jaco, protocol, options.length, Some(script))?;
            samples.push(rate.per_second);
        }
    }
    reporter.record(&Figure {
        name: "HTTP/1.1: requests with 10,000 routes of 1,000 hosts".into(),
        value: median(&mut many_routes),
        unit: "1/s",
        peer: Some(("one route", median(&mut one_route))),
        goal: Goal::RatioAtLeast(0.95),
    })
}

/// Generates a wrk script that cycles through a thousand hosts with varying paths.
fn script(host: impl Fn(usize) -> String) -> String {
    let mut text = "local all = {}\n".to_owned();
    for number in 1..MANY_ROUTES / PATHS {
        let (host, path) = (host(number), path_name(number % PATHS));
        text.push_str(&format!(
            "all[{number}] = 'GET {path}/x HTTP/1.1\\r\\nHost: {host}\\r\\n\\r\\n'\n"
        ));
    }
    text.push_str("local i = 0\nfunction request() i = i % #all + 1 return all[i] end\n");
    text
}
