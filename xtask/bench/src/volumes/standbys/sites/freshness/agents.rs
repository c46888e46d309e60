//! The memory, the CPU time and the reads of a host's agents.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::Host;

use crate::measure::{cpu_seconds, peak_rss_mb};
use crate::volumes::agents::VERB;

/// Polls the agents, because the counters of one that ends are gone.
pub(super) struct AgentWatch<'a> {
    host: &'a Host,
    at_start: BTreeMap<u32, Counters>,
    latest: BTreeMap<u32, Counters>,
}

/// The resources that the agents have used during a watch.
pub(super) struct Usage {
    /// The highest peak of any agent since its start.
    pub(super) peak_mb: f64,
    pub(super) cores: f64,
    /// Includes what the page cache has served.
    pub(super) read_mb_per_second: f64,
}

/// The totals of one process since its start.
#[derive(Clone, Copy, Default)]
struct Counters {
    peak_mb: f64,
    cpu_seconds: f64,
    read_mb: f64,
}

impl AgentWatch<'_> {
    pub(super) fn start(host: &Host) -> AgentWatch<'_> {
        let at_start = counters_on(host);
        AgentWatch { host, latest: at_start.clone(), at_start }
    }

    pub(super) fn poll(&mut self) {
        self.latest.extend(counters_on(self.host));
    }

    pub(super) fn usage(&self, elapsed: Duration) -> Result<Usage> {
        ensure!(!self.latest.is_empty(), "no agent was seen");
        let mut usage = Usage { peak_mb: 0.0, cores: 0.0, read_mb_per_second: 0.0 };
        for (pid, latest) in &self.latest {
            let first = self.at_start.get(pid).copied().unwrap_or_default();
            usage.peak_mb = usage.peak_mb.max(latest.peak_mb);
            usage.cores += (latest.cpu_seconds - first.cpu_seconds) / elapsed.as_secs_f64();
            usage.read_mb_per_second += (latest.read_mb - first.read_mb) / elapsed.as_secs_f64();
        }
        Ok(usage)
    }
}

/// Returns the counters by process id, without those of an agent that is just ending.
fn counters_on(host: &Host) -> BTreeMap<u32, Counters> {
    let agents = host.container_processes(VERB).into_iter();
    agents.filter_map(|agent| Some((agent.pid(), counters_of(agent.pid()).ok()?))).collect()
}

fn counters_of(pid: u32) -> Result<Counters> {
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let read = io.lines().find_map(|line| line.strip_prefix("rchar: ")).context("no rchar")?;
    let read_mb = read.parse::<f64>()? / 1e6;
    Ok(Counters { peak_mb: peak_rss_mb(pid)?, cpu_seconds: cpu_seconds(pid)?, read_mb })
}
