//! Floods a cluster with writes under full CPU load, and measures its mailboxes, its memory and the
//! false alarms of its failure detector.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::Bench;
use super::host_loss::start_web;
use super::http::Http;
use super::jaco::{Jaco, change, path};
use crate::measure::{peak_rss_mb, reset_peak, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Three healthy nodes run while spinning threads keep all CPUs \
    busy, and 1,536 connections to each node send writes. \
    Every `node_down` event in the audit log is a false alarm. Memory (peak RSS) and mailbox are \
    those of the daemon with the highest value.";

const NODES: usize = 3;

/// Threads per node, and connections per thread.
const CLIENTS: usize = 6;
const CONNECTIONS: usize = 256;

const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The hard limit of a mailbox.
const MAILBOX_MAX: f64 = 8_192.0;

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    // The daemons inherit the limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let jaco = start_web(binary, bench.hosts(NODES)?)?;
    jaco.apply_target()?;
    let idle_before = idle_seconds()?;
    let (first, second) = (overload(bench, &jaco)?, overload(bench, &jaco)?);
    let cores = thread::available_parallelism()?.get() as f64;
    let idle = (idle_seconds()? - idle_before) / cores / bench.overload.as_secs_f64();
    let (minutes, busy) = (bench.overload.as_secs() / 60, 100.0 * (1.0 - idle.min(1.0)));
    let alarms = format!("false alarms in {minutes} minutes at {busy:.0} % processor load");
    let events = jaco.call(0, &["audit", "--type", "node_down"])?;
    let events = events.as_array().context("no audit events")?.len() as f64;
    let total = |count: fn(&Replies) -> u64| (count(&first.0) + count(&second.0)) as f64;
    ensure!(total(|it| it.accepted) > 0.0, "no write was accepted");
    for (name, value, unit, goal) in [
        (alarms.as_str(), events, "alarms", Goal::AtMost(0.0)),
        ("writes accepted", total(|it| it.accepted), "writes", Goal::None),
        ("writes refused with 429", total(|it| it.refused), "writes", Goal::None),
        ("writes that failed otherwise", total(|it| it.failed), "writes", Goal::None),
        ("fullest mailbox", highest(&jaco, "mailbox_peak")?, "inputs", Goal::AtMost(MAILBOX_MAX)),
        ("restarts of a core or task", highest(&jaco, "restarts")?, "restarts", Goal::AtMost(0.0)),
        ("memory in the first half", first.1, "MB", Goal::AtMost(300.0)),
        ("memory in the second half", second.1, "MB", Goal::AtMost(300.0)),
    ] {
        reporter.record(&Figure { name: name.to_owned().into(), value, unit, peer: None, goal })?;
    }
    Ok(())
}

#[derive(Debug, Default)]
struct Replies {
    accepted: u64,
    refused: u64,
    failed: u64,
}

/// Runs half of the overload. Returns the replies, and the highest memory of a daemon in MB.
fn overload(bench: &Bench, jaco: &Jaco) -> Result<(Replies, f64)> {
    jaco.pids().into_iter().try_for_each(reset_peak)?;
    let sockets = (0..NODES).map(|node| jaco.socket(node)).collect::<Result<Vec<_>>>()?;
    let (since, length) = (stopwatch(), bench.overload / 2);
    let goes_on = || since() < length;
    let mut sum = Replies::default();
    thread::scope(|scope| {
        for _ in 0..bench.spinners {
            scope.spawn(|| while goes_on() {});
        }
        let sockets = sockets.iter().cycle().take(NODES * CLIENTS);
        let clients: Vec<_> = sockets.map(|it| scope.spawn(|| flood(it, &goes_on))).collect();
        for client in clients {
            let replies = client.join().map_err(|_| anyhow!("a client panicked"))?;
            sum.accepted += replies.accepted;
            sum.refused += replies.refused;
            sum.failed += replies.failed;
        }
        anyhow::Ok(())
    })?;
    let memory = jaco.pids().into_iter().map(peak_rss_mb).collect::<Result<Vec<_>>>()?;
    Ok((sum, memory.into_iter().fold(0.0, f64::max)))
}

/// Sends a write on each connection, reads all replies and repeats. Replaces failed connections.
fn flood(socket: &Path, goes_on: &impl Fn() -> bool) -> Replies {
    let (path, body) = (path(), change());
    let (mut open, mut replies) = (Vec::new(), Replies::default());
    while goes_on() {
        open.extend((open.len()..CONNECTIONS).map_while(|_| Http::connect(socket).ok()));
        open.retain_mut(|connection| connection.send(&path, &body).is_ok());
        if open.is_empty() {
            sleep(RECONNECT_DELAY);
        }
        open.retain_mut(|connection| {
            let status = connection.receive().map(|(status, _)| status);
            match status {
                Ok(200..300) => replies.accepted += 1,
                Ok(429) => replies.refused += 1,
                _ => replies.failed += 1,
            }
            status.is_ok()
        });
    }
    replies
}

/// Returns the highest value of a field among the children of all daemons.
fn highest(jaco: &Jaco, field: &str) -> Result<f64> {
    let mut highest = 0.0_f64;
    for node in 0..NODES {
        let view = jaco.api(node)?.get("/v1/cluster")?;
        let children = view["children"].as_array().context("the daemon lists no children")?;
        highest = children.iter().filter_map(|it| it[field].as_f64()).fold(highest, f64::max);
    }
    Ok(highest)
}

/// Returns the idle time of all CPUs since boot.
fn idle_seconds() -> Result<f64> {
    Ok(fs::read_to_string("/proc/uptime")?
        .split_whitespace()
        .nth(1)
        .context("no idle time")?
        .parse()?)
}
