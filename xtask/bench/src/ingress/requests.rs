//! Request throughput, CPU time and latency.

use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::RunOptions;
use super::load::{HttpProtocol, measure_latency, measure_throughput};
use super::proxies::{Proxy, RunningProxy, service_requests};
use super::testbed::Testbed;
use crate::measure::{cpu_seconds, median, ms, percentile, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The proxy of the released binary and the other proxies take \
    turns on one CPU of a lab host. The upstream is nginx with a 40-byte response, in the network \
    namespace of a replica; it shares a second CPU with the clients. Throughput and the CPU time \
    of the whole process are measured with 64 concurrent requests on established connections (wrk; \
    h2load for HTTP/2), latency with h2load at a fixed rate. Figures are medians of the rounds; \
    Caddy runs one round.";

/// Unmeasured time of each load. It excludes the TLS handshakes, whose cost differs widely.
const MARGIN: Duration = Duration::from_secs(1);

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
        for round in 0..options.rounds {
            for ((proxy, process), samples) in proxies.iter_mut().zip(&mut all) {
                if *proxy == Proxy::Caddy && round > 0 {
                    continue;
                }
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
    let clock = stopwatch();
    let read = || -> Result<_> {
        Ok((testbed.run_in_replica(service_requests)?, cpu_seconds(process.pid())?, clock()))
    };
    let (before, after) = thread::scope(|scope| -> Result<_> {
        let load = scope.spawn(|| measure_throughput(testbed, proxy, protocol, length + MARGIN));
        sleep(MARGIN * 3 / 4);
        let before = read()?;
        sleep(length);
        let after = read()?;
        load.join().map_err(|_| anyhow!("the load panicked"))??;
        Ok((before, after))
    })?;
    process.check()?;
    let requests = after.0 - before.0;
    samples.per_second.push(requests / (after.2 - before.2).as_secs_f64());
    samples.micros_each.push((after.1 - before.1) * 1e6 / requests);
    let mut times = measure_latency(testbed, proxy, protocol, length)?;
    samples.p99.push(ms(percentile(&mut times, 0.99)));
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
    let cpu = if peer == Proxy::Caddy { Goal::None } else { Goal::RatioAtMost(1.0) };
    let name = protocol.name();
    let of = |value: &mut Vec<f64>, other: &mut Vec<f64>| (median(value), median(other));
    for (what, unit, goal, (value, other)) in [
        ("requests", "1/s", rate, of(&mut ours.per_second, &mut theirs.per_second)),
        ("CPU time per request", "us", cpu, of(&mut ours.micros_each, &mut theirs.micros_each)),
        ("p99 at 5,000 requests/s", "ms", time, of(&mut ours.p99, &mut theirs.p99)),
    ] {
        let name = format!("{name}: {what}").into();
        reporter.record(&Figure { name, value, unit, peer: Some((peer.name(), other)), goal })?;
    }
    Ok(())
}
