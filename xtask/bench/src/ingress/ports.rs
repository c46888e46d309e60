//! Published TCP ports: throughput, round trips and connection rate, compared with HAProxy.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::RunOptions;
use super::proxies::{ECHO, Proxy, SOURCE};
use super::testbed::Testbed;
use crate::measure::{cpu_seconds, median, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The daemon of the released binary and HAProxy in TCP mode take \
    turns on one CPU of a lab host. The servers run in the network namespace of a replica and \
    share a second CPU with the clients. Figures are medians of the rounds.";

/// Connections of the bulk transfer.
const BULK: usize = 4;
const CLIENTS: usize = 32;
/// Size of an echoed message in bytes.
const MESSAGE: usize = 64;
const BUFFER: usize = 128 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
enum Load {
    Bytes,
    RoundTrips,
    Connections,
}

const LOADS: [(Load, &str, &str, f64); 3] = [
    (Load::Bytes, "TCP port: 4 streams", "Mbit/s", 8e-6),
    (Load::RoundTrips, "TCP port: round trips of 64 bytes on 32 connections", "1/s", 1.0),
    (Load::Connections, "TCP port: connections, each with one round trip", "1/s", 1.0),
];

pub(super) fn measure(
    testbed: &Testbed,
    options: RunOptions,
    reporter: &mut Reporter,
) -> Result<()> {
    testbed.run_in_replica(|| {
        serve(SOURCE, source)?;
        serve(ECHO, echo)
    })?;
    let running = [Proxy::Jaco.start(testbed)?, Proxy::Haproxy.start(testbed)?];
    for (load, name, unit, factor) in LOADS {
        let (mut rates, mut costs) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for _ in 0..options.rounds {
            for (at, proxy) in [Proxy::Jaco, Proxy::Haproxy].into_iter().enumerate() {
                let (pid, length) = (running[at].pid(), options.length);
                let (per_second, each) = testbed.run(move || rate(load, proxy, pid, length))?;
                rates[at].push(per_second * factor);
                costs[at].push(each * 1e6);
            }
        }
        let mut record = |name: &'static str, unit, goal, samples: [Vec<f64>; 2]| {
            let [value, peer] = samples.map(|mut samples| median(&mut samples));
            let peer = Some(("haproxy", peer));
            reporter.record(&Figure { name: name.into(), value, unit, peer, goal })
        };
        if matches!(load, Load::RoundTrips) {
            record(name, unit, Goal::RatioAtLeast(1.0), rates)?;
            record("TCP port: CPU time per round trip", "us", Goal::None, costs)?;
        } else {
            record(name, unit, Goal::None, rates)?;
        }
    }
    Ok(())
}

/// Returns the bytes, round trips or connections per second, and the CPU seconds of `pid` for each.
fn rate(load: Load, proxy: Proxy, pid: u32, length: Duration) -> Result<(f64, f64)> {
    let (clients, port) = match load {
        Load::Bytes => (BULK, proxy.source()),
        Load::RoundTrips | Load::Connections => (CLIENTS, proxy.echo()),
    };
    let (done, count) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let work = || {
        let (done, count) = (done.clone(), count.clone());
        thread::spawn(move || match load {
            Load::Bytes => download_loop(port, &done, &count),
            Load::RoundTrips => echo_loop(port, &done, &count),
            Load::Connections => connect_loop(port, &done, &count),
        })
    };
    let workers: Vec<_> = (0..clients).map(|_| work()).collect();
    // Warm up before counting.
    sleep(length / 4);
    let (clock, before) = (stopwatch(), count.load(Ordering::Relaxed));
    let used_before = cpu_seconds(pid);
    sleep(length);
    let counted = count.load(Ordering::Relaxed) - before;
    let (took, used_after) = (clock(), cpu_seconds(pid));
    done.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.join().map_err(|_| anyhow!("a client panicked"))??;
    }
    ensure!(counted > 0, "the proxy forwarded nothing");
    Ok((counted as f64 / took.as_secs_f64(), (used_after? - used_before?) / counted as f64))
}

fn open(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn download_loop(port: u16, done: &AtomicBool, count: &AtomicU64) -> Result<()> {
    let (mut stream, mut buffer) = (open(port)?, vec![0; BUFFER]);
    while !done.load(Ordering::Relaxed) {
        let read = stream.read(&mut buffer)?;
        ensure!(read > 0, "the source ended");
        count.fetch_add(read as u64, Ordering::Relaxed);
    }
    Ok(())
}

fn echo_loop(port: u16, done: &AtomicBool, count: &AtomicU64) -> Result<()> {
    let mut stream = open(port)?;
    while !done.load(Ordering::Relaxed) {
        round_trip(&mut stream)?;
        count.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

fn connect_loop(port: u16, done: &AtomicBool, count: &AtomicU64) -> Result<()> {
    while !done.load(Ordering::Relaxed) {
        let mut stream = open(port)?;
        round_trip(&mut stream)?;
        stream.shutdown(Shutdown::Write)?;
        ensure!(stream.read(&mut [0])? == 0, "the echo is longer than the message");
        count.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

fn round_trip(stream: &mut TcpStream) -> Result<()> {
    let mut message = [7; MESSAGE];
    stream.write_all(&message)?;
    stream.read_exact(&mut message)?;
    Ok(())
}

/// Accepts connections until this process exits.
fn serve(port: u16, handler: fn(TcpStream)) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || handler(stream));
        }
    });
    Ok(())
}

fn source(mut stream: TcpStream) {
    let bytes = vec![0; BUFFER];
    // The write fails when the client disconnects.
    while stream.write_all(&bytes).is_ok() {}
}

fn echo(mut stream: TcpStream) {
    let _ = stream.set_nodelay(true);
    let mut buffer = [0; 4 * MESSAGE];
    while let Ok(read @ 1..) = stream.read(&mut buffer) {
        if stream.write_all(&buffer[..read]).is_err() {
            return;
        }
    }
}
