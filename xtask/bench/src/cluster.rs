//! `cargo xtask bench cluster`: a site on more and more hosts, up to as many as the machine carries.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::IMAGE;
use jaco_lab::{Host, until_every};
use serde_json::{Value, json};

use crate::compare::client::Client;
use crate::measure::{median, stopwatch, timed};
use crate::raft::host_loss::count;
use crate::raft::idle::Usage;
use crate::raft::jaco::Jaco;
use crate::{DistBuild, Figure, Goal, Reporter, on_lab};

const METHOD: &str = "Each host has its own Docker Engine, daemon, proxy and tunnel. A site has \
    as many replicas as there are hosts. The deploy and the update are timed until `jaco apply` \
    ends, and the site must then respond on every host. During the update, a client sends 100 \
    requests a second. Last, the leader's link is cut, and the time runs until another node lists \
    the leader as down, and then all replicas as running on the remaining hosts. The growth of the \
    CPU time is divided by that of the hosts, so 1 is linear. A figure that names no size is from \
    the largest cluster. The hosts compete for the machine's cores.";

const DOMAIN: &str = "web.test";

const IDLE_TIME: Duration = Duration::from_secs(30);

/// The numbers of hosts without `--hosts`. Two cores carry the last one.
const SIZES: [u8; 3] = [10, 20, 40];

/// The goal for a failover, in seconds.
const FAILOVER_MAX: f64 = 20.0;

/// Timeout for each expected state.
const LIMIT: Duration = Duration::from_mins(3);

/// Long, because the answers are large and the hosts need the CPU time.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Measure large clusters: a deploy, idle usage, an update and the loss of the leader.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "cluster")]
pub(crate) struct Cluster {
    /// number of hosts, from 3 to 50; repeat it to compare sizes (default 10, 20 and 40)
    #[argh(option)]
    hosts: Vec<u8>,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

impl Cluster {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let sizes =
            BTreeSet::from_iter(if self.hosts.is_empty() { SIZES.into() } else { self.hosts });
        ensure!(sizes.iter().all(|size| (3..=50).contains(size)), "--hosts must be from 3 to 50");
        let largest = sizes.last().copied().context("no size")?;
        check_neighbour_table(largest.into())?;
        let mut reporter = Reporter::new("cluster", self.json, recorded)?;
        reporter.record(&Figure::new("hosts", largest.into(), "", Goal::None))?;
        let mut costs = Vec::new();
        for size in sizes {
            let suffix = if size == largest { String::new() } else { format!(", {size} hosts") };
            let mut figures = Figures { reporter: &mut reporter, suffix };
            on_lab("bench-cluster", self.jaco.clone(), size, |binary, hosts| {
                let (time, jaco) = timed(|| Jaco::start(binary, hosts))?;
                figures.seconds("start and join all nodes, one after another", time, Goal::None)?;
                costs.push(Site { jaco, hosts }.measure(&mut figures)?);
                Ok(())
            })?;
            if let [.., smaller, larger] = &costs[..] {
                growth(smaller, larger).iter().try_for_each(|figure| reporter.record(figure))?;
            }
        }
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Records the figures of one size.
struct Figures<'a> {
    reporter: &'a mut Reporter,
    /// The end of each name.
    suffix: String,
}

impl Figures<'_> {
    fn record(&mut self, name: &str, value: f64, unit: &'static str, goal: Goal) -> Result<()> {
        self.reporter.record(&Figure::new(format!("{name}{}", self.suffix), value, unit, goal))
    }

    fn seconds(&mut self, name: &str, time: Duration, goal: Goal) -> Result<()> {
        self.record(name, time.as_secs_f64(), "s", goal)
    }
}

/// The CPU time of the idle daemons of one cluster, in percent of a core.
struct IdleCpu {
    hosts: usize,
    largest: f64,
    median: f64,
}

/// Compares two sizes. The busiest daemon is the leader, and in a large cluster the median has no vote.
fn growth(smaller: &IdleCpu, larger: &IdleCpu) -> [Figure; 2] {
    let (from, to) = (smaller.hosts, larger.hosts);
    [("largest", larger.largest / smaller.largest), ("median", larger.median / smaller.median)].map(
        |(which, factor)| {
            let name = format!("growth of idle cpu, {which}, {from} to {to} hosts");
            Figure::new(name, factor * from as f64 / to as f64, "", Goal::AtMost(1.0))
        },
    )
}

/// All namespaces share the kernel's table of neighbours, and a full one drops packets.
fn check_neighbour_table(hosts: usize) -> Result<()> {
    let path = "/proc/sys/net/ipv4/neigh/default/gc_thresh3";
    let size: usize = fs::read_to_string(path).context(path)?.trim().parse().context(path)?;
    let needed = 2 * hosts * hosts;
    ensure!(
        size >= needed,
        "the kernel's table of neighbours is too small for {hosts} hosts; \
         run `sysctl net.ipv4.neigh.default.gc_thresh3={needed}`"
    );
    Ok(())
}

struct Site<'a> {
    jaco: Jaco,
    hosts: &'a [Host],
}

impl Site<'_> {
    fn measure(&self, figures: &mut Figures<'_>) -> Result<IdleCpu> {
        figures.seconds("first deploy", self.deploy("1")?, Goal::None)?;
        let cpu = self.measure_idle(figures)?;

        let client = Client::of(&self.hosts[0]);
        let (time, disruption) = client.during(&[DOMAIN.to_owned()], || self.deploy("2"))?;
        figures.seconds("rolling update", time, Goal::None)?;
        let name = "failed requests during the update";
        figures.record(name, disruption.failed as f64, "", Goal::AtMost(0.0))?;

        self.jaco.settle()?;
        self.lose_leader(figures)?;
        Ok(cpu)
    }

    fn measure_idle(&self, figures: &mut Figures<'_>) -> Result<IdleCpu> {
        let mut idle = Usage::measure(&self.jaco, IDLE_TIME)?;
        // These would be too many rows for a table.
        for (host, percent) in self.hosts.iter().zip(&idle.cpu_percents) {
            eprintln!("idle cpu of {}: {percent:.2} % of a core", host.name());
        }
        let median = median(&mut idle.cpu_percents);
        for (name, value, unit, goal) in [
            ("idle memory, largest", idle.memory_mb, "MB", Goal::None),
            ("idle cpu, largest", idle.cpu_percent, "% of a core", Goal::None),
            ("idle cpu, median", median, "% of a core", Goal::None),
            ("raft entries per idle minute", idle.entries_per_minute, "entries", Goal::AtMost(0.0)),
        ] {
            figures.record(name, value, unit, goal)?;
        }
        Ok(IdleCpu { hosts: self.hosts.len(), largest: idle.cpu_percent, median })
    }

    /// Returns the duration of `jaco apply`.
    fn deploy(&self, version: &str) -> Result<Duration> {
        let web = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "environment": { "PROBE_VERSION": version },
            "deploy": { "replicas": self.hosts.len() },
            "x-jaco": { "routes": [{ "domain": DOMAIN, "port": 8080, "tls": "off" }] },
        });
        let (time, ()) = timed(|| self.jaco.apply("site", json!({ "web": web }), true))?;
        let text = format!("VERSION={version}");
        for host in self.hosts {
            until_every(&format!("the site on {}", host.name()), LIMIT, POLL_INTERVAL, || {
                Ok(Client::of(host).finds(DOMAIN, &text).then_some(()))
            })?;
        }
        Ok(time)
    }

    fn lose_leader(&self, figures: &mut Figures<'_>) -> Result<()> {
        let leader = self.jaco.cluster.ready()?;
        let lost = &self.hosts[leader];
        let api = self.jaco.node((leader + 1) % self.hosts.len()).api();
        let all_run_elsewhere = || {
            let replicas = api.get("/v1/replicas")?;
            let running =
                count(&replicas, |row| row["state"] == "running" && row["host"] != lost.name());
            anyhow::Ok(running == self.hosts.len())
        };
        ensure!(!all_run_elsewhere()?, "the leader {} has no replica to lose", lost.name());
        lost.link_down()?;
        let elapsed = stopwatch();
        until_every("the leader to be down", LIMIT, POLL_INTERVAL, || {
            let is_down = |row: &&Value| row["hostname"] == lost.name() && row["state"] == "down";
            Ok((count(&api.get("/v1/cluster")?["nodes"], is_down) == 1).then_some(()))
        })?;
        figures.seconds("leader lost until it is down", elapsed(), Goal::None)?;
        until_every("replicas elsewhere", LIMIT, POLL_INTERVAL, || {
            Ok(all_run_elsewhere()?.then_some(()))
        })?;
        let name = "leader lost until its replicas serve elsewhere";
        figures.seconds(name, elapsed(), Goal::AtMost(FAILOVER_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_may_double_with_the_hosts_but_not_more() {
        let smaller = IdleCpu { hosts: 10, largest: 1.0, median: 0.5 };
        let larger = IdleCpu { hosts: 20, largest: 2.5, median: 1.0 };
        let met = growth(&smaller, &larger).map(|figure| figure.is_met());
        assert_eq!(met, [Some(false), Some(true)]);
    }
}
