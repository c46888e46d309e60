//! Floods a cluster with writes under full CPU load, and measures its mailboxes, its memory and its
//! false alarms.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::IMAGE;
use jaco_lab::Visitor;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use super::Bench;
use super::alarms::Alarms;
use super::http::Http;
use super::jaco::{Jaco, change, path};
use crate::measure::{peak_rss_mb, reset_peak, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Three healthy nodes run while spinning threads keep all CPUs \
    busy, and 1,536 connections to each node send writes. One route has a visitor at one node, \
    and another has only the probes of the proxies. Every `node_down` event in the audit log is a \
    false alarm. So is every defect, and every problem `route_failing`, `path_broken` or \
    `node_unfit`, that any node lists. The nodes are polled with pauses of a second. Memory (peak \
    RSS) and mailbox are those of the daemon with the highest value.";

const NODES: usize = 3;

/// Threads per node, and connections per thread. Together they exceed the 1,024 calls that a
/// follower may have open to the leader.
const CLIENTS: usize = 6;
const CONNECTIONS: usize = 256;

const ACCEPTED: &str = "accepted";
const REFUSED: &str = "too_many_requests";

const RECONNECT_DELAY: Duration = Duration::from_millis(100);

const VISIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The hard limit of a mailbox.
const MAILBOX_MAX: f64 = 8_192.0;

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    // The daemons inherit the limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let hosts = bench.hosts(NODES)?;
    let jaco = Jaco::start(binary, hosts)?;
    apply_site(&jaco)?;
    jaco.apply_target()?;
    let visitor = Visitor::reading(&hosts[0], hosts[0].address().into(), VISIT_TIMEOUT)?;
    let served_at = visitor.await_steady(UNIX_EPOCH, 1)?;
    let idle_before = idle_seconds()?;
    let mut replies = Replies::new();
    let mut alarms = Alarms::default();
    let first = overload(bench, &jaco, &mut replies, &mut alarms)?;
    let second = overload(bench, &jaco, &mut replies, &mut alarms)?;
    let polls = first.polls + second.polls;
    let visits = visitor.visits_since(served_at);
    let failed_visits = visits.iter().filter(|visit| visit.failure.is_some()).count();
    let cores = thread::available_parallelism()?.get() as f64;
    let idle = (idle_seconds()? - idle_before) / cores / bench.overload.as_secs_f64();
    let (minutes, busy) = (bench.overload.as_secs_f64() / 60.0, 100.0 * (1.0 - idle.min(1.0)));
    let title = format!("false alarms in {minutes} minutes at {busy:.0} % processor load");
    let events = jaco.node(0).ok(&["audit", "--type", "node_down"])?;
    let events = events.as_array().context("no audit events")?.len() as f64;
    let [accepted, refused] =
        [ACCEPTED, REFUSED].map(|reply| replies.remove(reply).unwrap_or(0) as f64);
    ensure!(accepted > 0.0, "no write was accepted: {replies:?}");
    let failed = replies.values().sum::<u64>() as f64;
    let failures = replies.iter().map(|(code, n)| (format!("writes that failed with {code}"), *n));
    let failures: Vec<_> = failures.collect();
    let by_code = failures.iter().map(|(name, n)| (name.as_str(), *n as f64, "writes", Goal::None));
    let figures = [
        (title.as_str(), events, "alarms", Goal::AtMost(0.0)),
        ("polls for problems answered under load", polls as f64, "polls", Goal::None),
        ("requests of the visitor", visits.len() as f64, "requests", Goal::None),
        ("failed requests of the visitor", failed_visits as f64, "requests", Goal::None),
        ("writes accepted", accepted, "writes", Goal::None),
        ("writes refused with 429", refused, "writes", Goal::None),
        ("writes that failed otherwise", failed, "writes", Goal::AtMost(0.0)),
        ("fullest mailbox", highest(&jaco, "mailbox_peak")?, "inputs", Goal::AtMost(MAILBOX_MAX)),
        ("restarts of a core or task", highest(&jaco, "restarts")?, "restarts", Goal::AtMost(0.0)),
        ("memory in the first half", first.memory_mb, "MB", Goal::AtMost(300.0)),
        ("memory in the second half", second.memory_mb, "MB", Goal::AtMost(300.0)),
    ];
    for (name, value, unit, goal) in figures.into_iter().chain(by_code) {
        reporter.record(&Figure { name: name.to_owned().into(), value, unit, peer: None, goal })?;
    }
    alarms.report(reporter)?;
    ensure!(polls > 0, "no node has answered a poll under load");
    alarms.check()
}

/// The quiet route has a service of its own, because the routes to one port are judged together.
fn apply_site(jaco: &Jaco) -> Result<()> {
    let routed = |domain: &str, replicas: usize| {
        json!({
            "image": IMAGE,
            "pull_policy": "never",
            "deploy": { "replicas": replicas },
            "x-jaco": { "routes": [{ "domain": domain, "port": 8080, "tls": "off" }] },
        })
    };
    let services = json!({ "web": routed("shop.test", NODES), "quiet": routed("quiet.test", 1) });
    jaco.apply("shop", services, true)
}

/// The number of writes by [`outcome`].
type Replies = BTreeMap<String, u64>;

/// The measurements of one half of the overload.
struct Half {
    /// The highest memory of a daemon.
    memory_mb: f64,
    /// The polls that were answered under load.
    polls: usize,
}

/// Runs half of the overload, and adds its replies to `sum`.
fn overload(bench: &Bench, jaco: &Jaco, sum: &mut Replies, alarms: &mut Alarms) -> Result<Half> {
    jaco.pids().into_iter().try_for_each(reset_peak)?;
    let sockets = jaco.cluster.sockets();
    let (since, length) = (stopwatch(), bench.overload / 2);
    let goes_on = || since() < length;
    let mut polls = 0;
    thread::scope(|scope| {
        for _ in 0..bench.spinners {
            scope.spawn(|| while goes_on() {});
        }
        let sockets = sockets.iter().cycle().take(NODES * CLIENTS);
        let clients: Vec<_> =
            sockets.map(|socket| scope.spawn(|| flood(socket, &goes_on))).collect();
        while goes_on() {
            // An overloaded API may not answer. A defect stays listed for ten seconds.
            for node in 0..NODES {
                polls += usize::from(alarms.poll(jaco, node).is_ok());
            }
            sleep(Duration::from_secs(1));
        }
        for client in clients {
            for (outcome, n) in client.join().map_err(|_| anyhow!("a client panicked"))? {
                *sum.entry(outcome).or_default() += n;
            }
        }
        anyhow::Ok(())
    })?;
    for node in 0..NODES {
        alarms.poll(jaco, node)?;
    }
    let memory = jaco.pids().into_iter().map(peak_rss_mb).collect::<Result<Vec<_>>>()?;
    Ok(Half { memory_mb: memory.into_iter().fold(0.0, f64::max), polls })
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
            let reply = connection.receive();
            *replies.entry(outcome(&reply)).or_default() += 1;
            reply.is_ok()
        });
    }
    replies
}

/// Returns [`ACCEPTED`], or the code of the error.
fn outcome(reply: &Result<(u16, Vec<u8>)>) -> String {
    match reply {
        Ok((200..300, _)) => ACCEPTED.to_owned(),
        Ok((status, body)) => {
            let body: Value = serde_json::from_slice(body).unwrap_or_default();
            body["error"]["code"].as_str().map_or_else(|| format!("status {status}"), str::to_owned)
        }
        Err(error) => format!("no reply ({})", error.root_cause()),
    }
}

/// Returns the highest value of a field among the children of all daemons.
fn highest(jaco: &Jaco, field: &str) -> Result<f64> {
    let mut highest = 0.0_f64;
    for node in 0..NODES {
        let view = jaco.node(node).api().get("/v1/cluster")?;
        let children = view["children"].as_array().context("the daemon lists no children")?;
        highest = children.iter().filter_map(|child| child[field].as_f64()).fold(highest, f64::max);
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
