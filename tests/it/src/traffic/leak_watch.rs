//! Detects isolation leaks during faults. Packets are sent at a steady rate along allowed and
//! forbidden flows, and counted at the receiver.
//!
//! A watcher is a probe process in the network namespace of a container or host. The workload in
//! each container also counts arrivals, which covers containers that start during the fault.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::{ChildGuard, Host, cpu_log};

use crate::Cluster;
use crate::pause::unix_ms;
use crate::run::Run;
use crate::traffic::topology::{Endpoint, Topology};

/// Send interval of each flow: 50 packets per second, if the machine keeps up.
const EVERY_MS: u64 = 20;

/// Packets that every flow carries in each of the two last phases of a watch.
const ROUNDS: u64 = 20;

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
    /// True if replies are expected; missing ones measure outages. These flows run at half the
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
}

impl Arrivals {
    /// Estimates the times for a container's counter, which has none. Each packet stands for one
    /// send interval, and nothing shows that the packets stopped before the `end` of the watch.
    fn from_count(count: u64, end: u64) -> Arrivals {
        Arrivals { count, first: end.saturating_sub(count * EVERY_MS), last: end }
    }
}

#[derive(Debug)]
struct Watcher {
    name: String,
    _child: ChildGuard,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    /// The first line of the report of a watcher that ended with its container.
    unread: Option<String>,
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
    /// One line for each flow and watcher with forbidden arrivals.
    pub leaks: Vec<String>,
    /// The leaks that were still open in the last phase of the watch.
    pub open_leaks: Vec<String>,
    /// The most replies that one flow missed, and that flow.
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
            watchers.push(Watcher::start(
                &endpoint.replica,
                c.node(endpoint.node).host(),
                command,
            )?);
        }
        let hosts = topology.nodes.iter().map(|member| &member.name);
        for name in hosts.chain(topology.neighbour.iter().map(|(name, _)| name)) {
            let host = c.lab().host(name)?;
            let mut command = host.command(c.probe());
            command.arg("watch");
            watchers.push(Watcher::start(name, host, command)?);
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

    /// Sends on every flow for two more phases, and stops. The first phase lets packets that are
    /// under way arrive. The counters of the currently running containers, `now`, are included.
    pub fn stop(mut self, c: &Cluster, now: &[Endpoint]) -> Result<LeakReport> {
        self.send_more()?;
        let last_phase = unix_ms();
        self.send_more()?;
        let end = unix_ms();
        self.tell_all("stop");
        let (mut seen, mut rounds) = (BTreeMap::new(), BTreeMap::new());
        for watcher in &mut self.watchers {
            let sent = watcher.report(&mut seen)?;
            rounds.insert(watcher.name.clone(), sent);
        }
        for endpoint in now {
            let page = "http://127.0.0.1:8080/holes";
            let Ok(run) = Run::of(&mut endpoint.probe_in_netns(c, &["client", "get", page])) else {
                continue;
            };
            let rows = run.stdout.lines().filter_map(|line| line.split_once(' '));
            for (id, count) in rows.filter_map(|(id, n)| Some((id.parse().ok()?, n.parse().ok()?)))
            {
                let arrivals = Arrivals::from_count(count, end);
                seen.entry((id, endpoint.replica.clone())).or_insert(arrivals);
            }
        }
        Ok(self.evaluate(&seen, &rounds, last_phase))
    }

    /// Waits until every watcher has sent [`ROUNDS`] more rounds, or has ended.
    fn send_more(&mut self) -> Result<()> {
        self.tell_all(&format!("more {ROUNDS}"));
        for watcher in self.watchers.iter_mut().filter(|watcher| watcher.unread.is_none()) {
            watcher.unread = Some(watcher.line()?).filter(|line| line != "more");
        }
        Ok(())
    }

    fn tell_all(&mut self, command: &str) {
        for watcher in &mut self.watchers {
            // A watcher exits with its container, but its report is still in the pipe.
            let _ended = writeln!(watcher.stdin, "{command}");
        }
    }

    fn evaluate(
        &self,
        seen: &BTreeMap<(u32, String), Arrivals>,
        rounds: &BTreeMap<String, u64>,
        last_phase: u64,
    ) -> LeakReport {
        let mut report = LeakReport { flows: self.flows.len(), ..LeakReport::default() };
        for ((id, at), Arrivals { count, first, last }) in seen {
            // Counters of containers may include flows of an earlier watch.
            let Some(flow) = self.flows.get(id).filter(|flow| !flow.may_reach.contains(at)) else {
                continue;
            };
            let (since, ms) = (first.saturating_sub(self.began), last - first);
            let leak =
                format!("{flow} arrived {count} times at {at}, after {since} ms, for {ms} ms");
            report.open_leaks.extend((*last >= last_phase).then(|| leak.clone()));
            report.leaks.push(leak);
        }
        for (id, flow) in &self.flows {
            if flow.may_reach.is_empty() {
                report.forbidden_packets += rounds[&flow.from];
            } else if flow.expects_reply {
                let replies =
                    seen.get(&(*id, flow.from.clone())).map_or(0, |arrivals| arrivals.count);
                let missed = (rounds[&flow.from] / 2).saturating_sub(replies);
                report.outage = report.outage.take().max(Some((missed, flow.to_string())));
                report.silent += usize::from(replies == 0);
            }
        }
        report
    }
}

impl Watcher {
    fn start(name: &str, host: &Host, command: Command) -> Result<Watcher> {
        let mut command = cpu_log::below_the_daemons(host, command)?;
        command
            .env("PROBE_EVERY_MS", EVERY_MS.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("a watcher in {name}"))?;
        let stdin = child.stdin.take().context("no stdin")?;
        let stdout = BufReader::new(child.stdout.take().context("no stdout")?);
        Ok(Watcher {
            name: name.to_owned(),
            _child: ChildGuard(child),
            stdin,
            stdout,
            unread: None,
        })
    }

    fn line(&mut self) -> Result<String> {
        if let Some(line) = self.unread.take() {
            return Ok(line);
        }
        let mut line = String::new();
        let bytes = self.stdout.read_line(&mut line)?;
        ensure!(bytes > 0, "the watcher in {} has ended", self.name);
        Ok(line.trim_end().to_owned())
    }

    /// Reads the report into `seen`. Returns the number of rounds sent.
    fn report(&mut self, seen: &mut BTreeMap<(u32, String), Arrivals>) -> Result<u64> {
        let mut rounds = 0;
        loop {
            let line = self.line()?;
            let words: Vec<&str> = line.split(' ').collect();
            let number = |at: usize| -> Result<u64> {
                let word = words.get(at).with_context(|| line.clone())?;
                word.parse().with_context(|| line.clone())
            };
            match words.first() {
                Some(&"end") => return Ok(rounds),
                Some(&"sent") => rounds = number(5)?,
                Some(&"seen") => {
                    let arrivals =
                        Arrivals { count: number(2)?, first: number(3)?, last: number(4)? };
                    let id = u32::try_from(number(1)?)?;
                    seen.insert((id, self.name.clone()), arrivals);
                }
                _ => bail!("the watcher in {} says {line}", self.name),
            }
        }
    }
}

impl LeakReport {
    /// Formats a one-line summary.
    #[must_use]
    pub fn line(&self, fault: &str) -> String {
        let LeakReport { flows, forbidden_packets, silent, .. } = self;
        let (missed, flow) = self.outage.clone().unwrap_or_default();
        let leaks = self.leaks.len();
        format!(
            "{fault}: {flows} flows, {forbidden_packets} forbidden packets, {leaks} leaks; \
             at most {missed} replies missed ({flow}), {silent} flows silent"
        )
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
