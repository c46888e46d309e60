//! Runs the load generators wrk and h2load and parses their output.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::proxies::{NAME, Proxy};
use super::testbed::{Testbed, write};

/// Concurrent requests: connections, or connections times streams for HTTP/2.
const CLIENTS: usize = 64;
const H2_CLIENTS: usize = 16;
/// Requests per second during latency measurements.
const FIXED_RATE: usize = 5_000;
/// The clients send simultaneously, so more of them would measure the duration of a burst.
const FIXED_RATE_CLIENTS: usize = 10;
/// Unmeasured time for connections and handshakes.
const WARM_UP: Duration = Duration::from_millis(300);
/// Makes wrk connect to the loopback address, whatever the host of its URL.
const WRK_RESOLVE: &str =
    "function wrk.resolve(_, port) wrk.addrs = wrk.lookup('127.0.0.1', port) end\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HttpProtocol {
    Http1,
    Https,
    Http2,
}

impl HttpProtocol {
    pub(super) const ALL: [HttpProtocol; 3] =
        [HttpProtocol::Http1, HttpProtocol::Https, HttpProtocol::Http2];

    pub(super) fn name(self) -> &'static str {
        match self {
            HttpProtocol::Http1 => "HTTP/1.1",
            HttpProtocol::Https => "HTTPS",
            HttpProtocol::Http2 => "HTTP/2",
        }
    }

    fn url(self, proxy: Proxy) -> String {
        match self {
            HttpProtocol::Http1 => format!("http://{NAME}:{}/", proxy.http()),
            HttpProtocol::Https | HttpProtocol::Http2 => {
                format!("https://{NAME}:{}/", proxy.https())
            }
        }
    }
}

/// The result of a throughput run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    pub(super) requests: f64,
    pub(crate) per_second: f64,
}

/// Measures throughput with closed-loop clients.
pub(super) fn measure_throughput(
    testbed: &Testbed,
    proxy: Proxy,
    protocol: HttpProtocol,
    length: Duration,
) -> Result<Rate> {
    let seconds = length.as_secs();
    if protocol == HttpProtocol::Http2 {
        let mut command = h2load(testbed, protocol);
        command.args(["-c", &H2_CLIENTS.to_string(), "-m", &(CLIENTS / H2_CLIENTS).to_string()]);
        command.args(["-D", &seconds.to_string(), &protocol.url(proxy)]);
        return parse_h2load(&testbed.output(command)?);
    }
    let mut command = testbed.programs.wrk.command();
    command.args(["-t1", &format!("-c{CLIENTS}"), &format!("-d{seconds}s")]);
    command.arg("-s").arg(write(&testbed.directory, "wrk.lua", WRK_RESOLVE)?);
    command.arg(protocol.url(proxy));
    parse_wrk(&testbed.output(command)?)
}

/// Measures latencies at a fixed rate that all proxies can sustain.
pub(super) fn measure_latency(
    testbed: &Testbed,
    proxy: Proxy,
    protocol: HttpProtocol,
    length: Duration,
) -> Result<Vec<Duration>> {
    let log = testbed.directory.join("times");
    // h2load appends to an existing log.
    let _absent = fs::remove_file(&log);
    let output = testbed.output(fixed_rate_command(testbed, proxy, protocol, length, &log))?;
    let rate = parse_h2load(&output)?;
    ensure!(rate.requests > 0.0, "no request got a response");
    parse_latencies(&fs::read_to_string(log).context("h2load wrote no log")?)
}

/// Sends requests to JACO's proxy in turn, on one connection.
pub(super) fn send_requests(testbed: &Testbed, protocol: HttpProtocol, count: u32) -> Result<()> {
    let mut command = h2load(testbed, protocol);
    command.args(["-c", "1", "-n", &count.to_string(), &protocol.url(Proxy::Jaco)]);
    parse_h2load(&testbed.output(command)?)?;
    Ok(())
}

/// Builds the h2load command for a fixed request rate.
fn fixed_rate_command(
    testbed: &Testbed,
    proxy: Proxy,
    protocol: HttpProtocol,
    length: Duration,
    log: &Path,
) -> Command {
    let mut command = h2load(testbed, protocol);
    let each = FIXED_RATE / FIXED_RATE_CLIENTS;
    command.args(["-c", &FIXED_RATE_CLIENTS.to_string(), "--rps", &each.to_string()]);
    command.args(["--warm-up-time", &format!("{}ms", WARM_UP.as_millis())]);
    command.args(["-D", &length.as_secs().to_string()]);
    command.arg("--log-file").arg(log).arg(protocol.url(proxy));
    command
}

fn h2load(testbed: &Testbed, protocol: HttpProtocol) -> Command {
    let mut command = testbed.programs.h2load.command();
    command.args(["-t1", "--connect-to", "127.0.0.1"]);
    if protocol != HttpProtocol::Http2 {
        command.arg("--h1");
    }
    command
}

/// Parses a log file of h2load, whose third column has microseconds.
fn parse_latencies(log: &str) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    for line in log.lines() {
        let micros = line.split('\t').nth(2).context("no time")?;
        latencies.push(Duration::from_micros(micros.parse()?));
    }
    ensure!(!latencies.is_empty(), "no request got a response");
    Ok(latencies)
}

/// Parses the number after `pattern` if that ends with a colon, otherwise the number before it.
fn number(text: &str, pattern: &str) -> Option<f64> {
    let (before, after) = text.split_once(pattern)?;
    let is_after = pattern.ends_with(": ");
    let word = if is_after {
        after.split_whitespace().next()
    } else {
        before.split_whitespace().next_back()
    };
    word?.parse().ok()
}

pub(crate) fn parse_wrk(text: &str) -> Result<Rate> {
    let is_clean = !text.contains("Non-2xx") && !text.contains("Socket errors");
    ensure!(is_clean, "some requests failed: {text}");
    let requests = number(text, " requests in").context("no number of requests")?;
    let words = text.replace("Requests/sec:", "Requests/sec: ");
    let per_second = number(&words, "Requests/sec: ").context("no rate")?;
    Ok(Rate { requests, per_second })
}

fn parse_h2load(text: &str) -> Result<Rate> {
    let good = number(text, " succeeded,");
    // Warm-up responses count as status codes but not as requests, so the totals cannot be
    // compared.
    let is_clean = text.contains(" 0 failed, 0 errored, 0 timeout")
        && text.contains(" 2xx, 0 3xx, 0 4xx, 0 5xx");
    ensure!(is_clean, "some requests failed: {text}");
    let per_second = number(text, " req/s,").context("no rate")?;
    Ok(Rate { requests: good.context("no number of requests")?, per_second })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrk_output_is_parsed() {
        let text = "  79870 requests in 1.10s, 17.29MB read\nRequests/sec:  72376.63\n";
        let rate = parse_wrk(text).unwrap();
        assert!((rate.requests - 79_870.0).abs() < 1e-9);
        assert!((rate.per_second - 72_376.63).abs() < 1e-9);
        assert!(parse_wrk(&format!("{text}  Non-2xx or 3xx responses: 1\n")).is_err());
    }

    #[test]
    fn h2load_output_is_parsed() {
        let text = "finished in 2.01s, 47482.00 req/s, 6.16MB/s\n\
                    requests: 9 total, 9 started, 9 done, 9 succeeded, 0 failed, 0 errored, 0 timeout\n\
                    status codes: 9 2xx, 0 3xx, 0 4xx, 0 5xx\n";
        let rate = parse_h2load(text).unwrap();
        assert!((rate.per_second - 47_482.0).abs() < 1e-9);
        assert!(parse_h2load(&text.replace("0 5xx", "1 5xx")).is_err());
    }

    #[test]
    fn a_log_yields_latencies() {
        let latencies = parse_latencies("1\t200\t1500\n2\t200\t500\n").unwrap();
        assert_eq!(latencies, [1_500, 500].map(Duration::from_micros));
        assert!(parse_latencies("").is_err());
    }
}
