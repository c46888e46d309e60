//! `cargo xtask bench cluster`: a site on as many hosts as the machine carries.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::IMAGE;
use jaco_lab::{Host, until_every};
use serde_json::json;

use crate::compare::client::Client;
use crate::measure::timed;
use crate::raft::host_loss::count;
use crate::raft::idle::Usage;
use crate::raft::jaco::Jaco;
use crate::{DistBuild, Figure, Goal, Reporter, on_lab};

const METHOD: &str = "Each host has its own Docker Engine, daemon, proxy and tunnel. A site has \
    as many replicas as there are hosts. The deploy and the update are timed until `jaco apply` \
    ends, and the site must then respond on every host. During the update, a client sends 100 \
    requests a second. Last, the leader's link is cut, and the time runs until another node lists \
    all replicas as running on the remaining hosts. Memory (RSS) and CPU time are those of the \
    daemon that uses the most. The hosts compete for the machine's cores.";

const DOMAIN: &str = "web.test";

const IDLE_TIME: Duration = Duration::from_secs(30);

/// Timeout for each expected state.
const LIMIT: Duration = Duration::from_secs(180);

/// Long, because the answers are large and the hosts need the CPU time.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Measure a large cluster: a deploy, idle usage, an update and the loss of the leader.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "cluster")]
pub(crate) struct Cluster {
    /// number of hosts, from 3 to 50 (default 40, which two cores carry)
    #[argh(option, default = "40")]
    hosts: u8,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

impl Cluster {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        ensure!((3..=50).contains(&self.hosts), "--hosts must be from 3 to 50");
        check_neighbour_table(self.hosts.into())?;
        let mut reporter = Reporter::new("cluster", self.json, recorded)?;
        on_lab("bench-cluster", self.jaco, self.hosts, |binary, hosts| {
            reporter.record(&Figure::new("hosts", hosts.len() as f64, "", Goal::None))?;
            let (time, jaco) = timed(|| Jaco::start(binary, hosts))?;
            reporter.record(&seconds("start and join all nodes, one after another", time))?;
            Site { jaco, hosts }.measure(&mut reporter)
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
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
    fn measure(&self, reporter: &mut Reporter) -> Result<()> {
        reporter.record(&seconds("first deploy", self.deploy("1")?))?;

        let idle = Usage::measure(&self.jaco, IDLE_TIME)?;
        for (name, value, unit, goal) in [
            ("idle memory, largest", idle.memory_mb, "MB", Goal::None),
            ("idle cpu, largest", idle.cpu_percent, "% of a core", Goal::None),
            ("raft entries per idle minute", idle.entries_per_minute, "entries", Goal::AtMost(0.0)),
        ] {
            reporter.record(&Figure::new(name, value, unit, goal))?;
        }

        let client = Client::of(&self.hosts[0]);
        let (time, disruption) = client.during(&[DOMAIN.to_owned()], || self.deploy("2"))?;
        reporter.record(&seconds("rolling update", time))?;
        let name = "failed requests during the update";
        reporter.record(&Figure::new(name, disruption.failed as f64, "", Goal::AtMost(0.0)))?;

        self.jaco.settle()?;
        reporter
            .record(&seconds("leader lost until its replicas serve elsewhere", self.lose_leader()?))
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

    fn lose_leader(&self) -> Result<Duration> {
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
        let (time, ()) = timed(|| {
            until_every("replicas elsewhere", LIMIT, POLL_INTERVAL, || {
                Ok(all_run_elsewhere()?.then_some(()))
            })
        })?;
        Ok(time)
    }
}

fn seconds(name: &'static str, time: Duration) -> Figure {
    Figure::new(name, time.as_secs_f64(), "s", Goal::None)
}
