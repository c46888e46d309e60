//! The CPU time and the memory that an idle standby adds to a node.

use anyhow::Result;
use jaco_lab::{ContainerProcess, Host};

use super::{Scale, median_of};
use crate::measure::{anonymous_mb, cpu_seconds, rss_mb, sleep};
use crate::volumes::agents;
use crate::{Figure, Goal, Reporter};

/// The resources of JACO's processes on one host.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// In percent of a core.
    cpu: f64,
    memory_mb: f64,
    anonymous_mb: f64,
}

impl Usage {
    /// Returns the median usage of each host, which is given with the process ID of its daemon.
    pub(super) fn at_rest(hosts: &[(&Host, u32)], scale: Scale) -> Result<Vec<Usage>> {
        let samples = (0..scale.rounds).map(|_| Usage::sample(hosts, scale));
        let samples = samples.collect::<Result<Vec<_>>>()?;
        let median = |host: usize| Usage {
            cpu: median_of(&samples, |sample| sample[host].cpu),
            memory_mb: median_of(&samples, |sample| sample[host].memory_mb),
            anonymous_mb: median_of(&samples, |sample| sample[host].anonymous_mb),
        };
        Ok((0..hosts.len()).map(median).collect())
    }

    fn sample(hosts: &[(&Host, u32)], scale: Scale) -> Result<Vec<Usage>> {
        let mut starts = Vec::new();
        for (host, daemon) in hosts {
            let mut pids = agents_on(host);
            pids.push(*daemon);
            starts.push((total(&pids, cpu_seconds)?, pids));
        }
        sleep(scale.rest);
        let mut sample = Vec::new();
        for (cpu_before, pids) in starts {
            sample.push(Usage {
                cpu: (total(&pids, cpu_seconds)? - cpu_before) / scale.rest.as_secs_f64() * 100.0,
                memory_mb: total(&pids, rss_mb)?,
                anonymous_mb: total(&pids, anonymous_mb)?,
            });
        }
        eprintln!("at rest: {sample:.1?}");
        Ok(sample)
    }

    /// Records the increase since `before`. `node` ends the name of each figure.
    pub(super) fn record(self, before: Usage, node: &str, reporter: &mut Reporter) -> Result<()> {
        let cpu = self.cpu - before.cpu;
        let name = format!("idle cpu, {node}");
        reporter.record(&Figure::new(name, cpu, "% of a core", Goal::AtMost(1.0)))?;
        let memory_mb = self.memory_mb - before.memory_mb;
        let name = format!("idle memory, {node}");
        reporter.record(&Figure::new(name, memory_mb, "MB", Goal::AtMost(32.0)))?;
        let anonymous_mb = self.anonymous_mb - before.anonymous_mb;
        let name = format!("idle memory without the program's file, {node}");
        reporter.record(&Figure::new(name, anonymous_mb, "MB", Goal::None))
    }
}

/// Returns the process IDs of a host's agents.
pub(super) fn agents_on(host: &Host) -> Vec<u32> {
    host.container_processes(agents::VERB).iter().map(ContainerProcess::pid).collect()
}

fn total(pids: &[u32], value: fn(u32) -> Result<f64>) -> Result<f64> {
    pids.iter().copied().map(value).sum()
}
