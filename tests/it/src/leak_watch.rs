//! Detects isolation leaks during faults. Packets are sent at a steady rate along allowed and
//! forbidden flows, and counted at the receiver.
//!
//! A watcher is a probe process in the network namespace of a container or host. The workload in
//! each container also counts arrivals, which covers containers that start during the fault.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail, ensure};

use crate::cluster::Cluster;
use crate::pause::unix_ms;
use crate::run::Run;
use crate::topology::{Endpoint, Topology};

/// Send interval of each flow: 50 packets per second.
const EVERY_MS: u64 = 20;

/// Flow IDs are never reused, so late packets of an earlier watch are not counted.
static NEXT_FLOW_ID: AtomicU32 = AtomicU32::new(1);

/// A stream of packets that is either allowed or forbidden.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flow {
    /// The sending watcher: a replica or a host.
    pub from: String,
    /// `udp`, `tcp` or `icmp`.
    pub kind: &'static str,
    /// Source address in the packets, possibly spoofed.
    pub source: Ipv4Addr,
    pub target: Ipv4Addr,
    /// Ignored for ICMP.
    pub port: u16,
    /// The only watchers that may receive the packets. Empty for a forbidden flow.
    pub may_reach: BTreeSet<String>,
    /// True if replies are expected; gaps between them measure outages. These flows run at half the
    /// rate to limit the load on the mesh.
    pub expects_reply: bool,
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Flow { from, kind, source, target, port, .. } = self;
        write!(f, "{from}: {kind} {source} to {target}:{port}")
    }
}

/// Arrivals of one flow at one watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Arrivals {
    count: u64,
    first: u64,
    last: u64,
    longest_gap: u64,
}

impl Arrivals {
    /// Estimates the times for a container's counter, which has none. Each packet stands for one
    /// send interval, and nothing shows that the packets stopped before the `end` of the watch.
    fn from_count(count: u64, end: u64) -> Arrivals {
        let first = end.saturating_sub(count * EVERY_MS);
        Arrivals { count, first, last: end, longest_gap: u64::MAX }
    }
}

#[derive(Debug)]
struct Watcher {
    name: String,
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

/// A running set of watchers.
#[derive(Debug)]
pub struct LeakWatch {
    watchers: Vec<Watcher>,
    flows: BTreeMap<u32, Flow>,
    /// Start as Unix time in milliseconds.
    began: u64,
}

/// The result of a [`LeakWatch`].
#[derive(Debug, Clone, Default)]
pub struct LeakReport {
    /// Number of flows, allowed and forbidden.
    pub flows: usize,
    /// Approximate number of packets sent along forbidden flows.
    pub forbidden_packets: u64,
    /// Packets per second and flow, averaged over all watchers.
    pub rate: u64,
    /// One line for each flow and watcher with forbidden arrivals.
    pub leaks: Vec<String>,
    /// Duration of the longest leak.
    pub leak_ms: u64,
    /// Time from the last forbidden arrival to the end of the watch.
    pub closed_ms: u64,
    /// Longest gap between replies in milliseconds, and the affected flow.
    pub outage: Option<(u64, String)>,
    /// Number of flows that expected replies and got none.
    pub silent: usize,
}

impl LeakWatch {
    /// Spawns a watcher in every container and on every host, then starts them together.
    pub fn start(c: &Cluster, topology: &Topology, flows: Vec<Flow>) -> Result<LeakWatch> {
        let mut watchers = Vec::new();
        for endpoint in &topology.endpoints {
            let pid = endpoint.pid.to_string();
            let command = endpoint.probe_in_netns(c, &["watch", "beside", &pid]);
            watchers.push(Watcher::start(&endpoint.replica, command)?);
        }
        let hosts = topology.nodes.iter().map(|member| &member.name);
        for name in hosts.chain(topology.neighbour.iter().map(|(name, _)| name)) {
            let mut command = c.lab().host(name)?.command(c.probe());
            command.arg("watch");
            watchers.push(Watcher::start(name, command)?);
        }
        let first = NEXT_FLOW_ID.fetch_add(u32::try_from(flows.len())?, Ordering::Relaxed);
        let flows: BTreeMap<u32, Flow> = (first..).zip(flows).collect();
        for (id, flow) in &flows {
            let Flow { from, kind, source, target, port, .. } = flow;
            let watcher = watchers.iter_mut().find(|watcher| watcher.name == *from);
            let watcher = watcher.with_context(|| format!("no sender for {flow}"))?;
            let every = if flow.expects_reply { 2 } else { 1 };
            writeln!(watcher.stdin, "path {id} {kind} {source} {target} {port} {every}")?;
        }
        for watcher in &mut watchers {
            let line = watcher.line()?;
            ensure!(line == "ready", "{}: {line}", watcher.name);
        }
        watchers.iter_mut().try_for_each(|watcher| writeln!(watcher.stdin, "go"))?;
        let began = unix_ms();
        Ok(LeakWatch { watchers, flows, began })
    }

    /// Stops the watch. The counters of the currently running containers, `now`, are included.
    pub fn stop(mut self, c: &Cluster, now: &[Endpoint]) -> Result<LeakReport> {
        let closed_ms = unix_ms().saturating_sub(self.began);
        for watcher in &mut self.watchers {
            // A watcher exits with its container, but its report is still in the pipe.
            let _ended = writeln!(watcher.stdin, "stop");
        }
        let mut report = LeakReport { flows: self.flows.len(), closed_ms, ..LeakReport::default() };
        let (mut all_rounds, mut all_ms) = (0, 0);
        let mut seen: BTreeMap<(u32, String), Arrivals> = BTreeMap::new();
        for watcher in &mut self.watchers {
            let (rounds, ms) = watcher.report(&mut seen)?;
            (all_rounds, all_ms) = (all_rounds + rounds, all_ms + ms);
            let forbidden = self.flows.values().filter(|flow| flow.from == watcher.name);
            let forbidden = forbidden.filter(|flow| flow.may_reach.is_empty()).count();
            report.forbidden_packets += rounds * u64::try_from(forbidden)?;
        }
        report.rate = all_rounds * 1000 / all_ms.max(1);
        for endpoint in now {
            let page = "http://127.0.0.1:8080/holes";
            let Ok(run) = Run::of(&mut endpoint.probe_in_netns(c, &["client", "get", page])) else {
                continue;
            };
            let rows = run.stdout.lines().filter_map(|line| line.split_once(' '));
            for (id, count) in rows.filter_map(|(id, n)| Some((id.parse().ok()?, n.parse().ok()?)))
            {
                let arrivals = Arrivals::from_count(count, self.began + closed_ms);
                seen.entry((id, endpoint.replica.clone())).or_insert(arrivals);
            }
        }
        self.evaluate(&seen, &mut report);
        Ok(report)
    }

    fn evaluate(&self, seen: &BTreeMap<(u32, String), Arrivals>, report: &mut LeakReport) {
        let mut open_ms = 0;
        for ((id, at), arrivals) in seen {
            // Counters of containers may include flows of an earlier watch.
            let Some(flow) = self.flows.get(id) else { continue };
            if flow.may_reach.contains(at) {
                continue;
            }
            let Arrivals { count, first, last, .. } = arrivals;
            let (since, ms) = (first.saturating_sub(self.began), last - first);
            report.leaks.push(format!(
                "{flow} arrived {count} times at {at}, after {since} ms and for {ms} ms"
            ));
            report.leak_ms = report.leak_ms.max(ms);
            let until = last.saturating_sub(self.began);
            open_ms = open_ms.max(until);
        }
        report.closed_ms = report.closed_ms.saturating_sub(open_ms);
        for (id, flow) in self.flows.iter().filter(|(_, flow)| flow.expects_reply) {
            match seen.get(&(*id, flow.from.clone())) {
                None => report.silent += 1,
                Some(arrivals) => {
                    let outage = (arrivals.longest_gap, flow.to_string());
                    report.outage = report.outage.take().max(Some(outage));
                }
            }
        }
    }
}

impl Watcher {
    fn start(name: &str, mut command: Command) -> Result<Watcher> {
        command
            .env("PROBE_EVERY_MS", EVERY_MS.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("a watcher in {name}"))?;
        let stdin = child.stdin.take().context("no stdin")?;
        let stdout = BufReader::new(child.stdout.take().context("no stdout")?);
        Ok(Watcher { name: name.to_owned(), child, stdin, stdout })
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        let bytes = self.stdout.read_line(&mut line)?;
        ensure!(bytes > 0, "the watcher in {} has ended", self.name);
        Ok(line.trim_end().to_owned())
    }

    /// Reads the report into `seen`. Returns the packets sent per flow and the elapsed
    /// milliseconds.
    fn report(&mut self, seen: &mut BTreeMap<(u32, String), Arrivals>) -> Result<(u64, u64)> {
        let (mut rounds, mut ms) = (0, 0);
        loop {
            let line = self.line()?;
            let words: Vec<&str> = line.split(' ').collect();
            let number = |at: usize| -> Result<u64> {
                let word = words.get(at).with_context(|| line.clone())?;
                word.parse().with_context(|| line.clone())
            };
            match words.first() {
                Some(&"end") => return Ok((rounds, ms)),
                Some(&"sent") => {
                    rounds = number(5)?;
                    ms = number(7)?;
                }
                Some(&"seen") => {
                    let arrivals = Arrivals {
                        count: number(2)?,
                        first: number(3)?,
                        last: number(4)?,
                        longest_gap: number(5)?,
                    };
                    let id = u32::try_from(number(1)?)?;
                    seen.insert((id, self.name.clone()), arrivals);
                }
                _ => bail!("the watcher in {} says {line}", self.name),
            }
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // The watcher exits when stdin closes, but a hung one must not outlive the test.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl LeakReport {
    /// Formats a one-line summary.
    #[must_use]
    pub fn line(&self, fault: &str) -> String {
        let LeakReport { flows, forbidden_packets, rate, leak_ms, silent, .. } = self;
        let (outage, flow) = self.outage.clone().unwrap_or_default();
        let leaks = self.leaks.len();
        format!(
            "{fault}: {flows} flows, {rate} packets/s on each, {forbidden_packets} forbidden packets, \
             {leaks} leaks in {leak_ms} ms; longest outage {outage} ms ({flow}), {silent} flows silent"
        )
    }

    /// Checks that no leak lasted longer than `limit_ms`; 0 allows none. Also fails if the send
    /// rate was too low to detect leaks.
    pub fn check_leaks(&self, limit_ms: u64) -> Result<()> {
        // At a lower rate, a leak of 50 ms could fall between two packets.
        ensure!(self.rate >= 20, "only {} packets per second and flow", self.rate);
        let is_closed = self.leaks.is_empty() || limit_ms > 0 && self.leak_ms <= limit_ms;
        ensure!(is_closed, "leaks for {} ms:\n{}", self.leak_ms, self.leaks.join("\n"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_alone_gives_a_duration() {
        let Arrivals { first, last, .. } = Arrivals::from_count(100, 9_000);
        assert_eq!((first, last), (7_000, 9_000));
    }
}
