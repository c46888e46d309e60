//! Resource usage of an idle cluster.

use std::time::Duration;

use anyhow::Result;
use jaco_it::IMAGE;
use serde_json::json;

use super::Bench;
use super::jaco::Jaco;
use crate::measure::{cpu_seconds, rss_mb, sleep};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Three nodes run 30 replicas and get no requests. Memory \
    (RSS) and CPU time are those of the daemon that uses the most.";

/// Size of the idle cluster.
const NODES: usize = 3;
const REPLICAS: usize = 30;

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    let jaco = Jaco::start(binary, bench.hosts(NODES)?)?;
    let web = json!({
        "image": IMAGE, "pull_policy": "never", "deploy": { "replicas": REPLICAS },
    });
    jaco.apply("rest", json!({ "web": web }), true)?;
    let usage = Usage::measure(&jaco, bench.rest)?;
    jaco.node(0).ok(&["delete", "rest", "--yes"])?;
    let of = "3 nodes, 30 replicas";
    for (name, value, unit, most) in [
        ("raft entries per idle minute", usage.entries_per_minute, "entries", 0.0),
        ("idle memory, largest", usage.memory_mb, "MB", 40.0),
        ("idle cpu, largest", usage.cpu_percent, "% of a core", 1.0),
    ] {
        let (name, goal) = (format!("{name}, {of}").into(), Goal::AtMost(most));
        reporter.record(&Figure { name, value, unit, peer: None, goal })?;
    }
    Ok(())
}

/// Memory and CPU time are those of the daemon that uses the most.
pub(crate) struct Usage {
    pub(crate) entries_per_minute: f64,
    pub(crate) memory_mb: f64,
    pub(crate) cpu_percent: f64,
    /// The CPU time of each daemon in percent of a core, in the order of the hosts.
    pub(crate) cpu_percents: Vec<f64>,
}

impl Usage {
    /// Waits until the cluster is idle, and then watches it for `time`.
    pub(crate) fn measure(jaco: &Jaco, time: Duration) -> Result<Usage> {
        jaco.settle()?;
        let cpu = || jaco.pids().into_iter().map(cpu_seconds).collect::<Result<Vec<_>>>();
        let (cpu_before, index) = (cpu()?, jaco.node(0).raft_index()?);
        sleep(time);
        let entries = (jaco.node(0).raft_index()? - index) as f64;
        let used = cpu()?.into_iter().zip(cpu_before).map(|(after, before)| after - before);
        let cpu_percents = Vec::from_iter(used.map(|used| used / time.as_secs_f64() * 100.0));
        let rss = jaco.pids().into_iter().map(rss_mb).collect::<Result<Vec<_>>>()?;
        Ok(Usage {
            entries_per_minute: entries / time.as_secs_f64() * 60.0,
            memory_mb: rss.into_iter().fold(0.0, f64::max),
            cpu_percent: cpu_percents.iter().copied().fold(0.0, f64::max),
            cpu_percents,
        })
    }
}
