//! `cargo xtask soak --applies`: checks that repeated applies do not leak memory.
//!
//! Three bounded stores keep filling for longer than a usual run: the in-memory raft log, the audit
//! log, and the replies kept for retries. Each gets an allowance per entry until it reaches its
//! limit, and only growth beyond the allowances counts as a leak. The daemon does not report the
//! stores' sizes, so a short run can miss a small leak. After about 20,000 applies the whole second
//! half has full stores, and memory must be flat.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, probe, with_cluster_of};
use serde_json::{Value, json};
use xtask_report::{Figure, Goal, Section};

use crate::phases::now;

const METHOD: &str = "Three nodes run three deployments of two replicas. Every apply creates a \
    revision, and one in 20 replaces the containers. Memory is each daemon's peak anonymous RSS \
    per quarter, sampled after every apply. The raft log (up to 18,432 entries), its page cache \
    (4 MiB), the audit log (10,000 events) and the replies kept for retries (10 minutes) get an \
    estimated allowance per entry until they are full. Growth beyond that in the second half \
    counts as a leak.";

const NODES: u8 = 3;
const DEPLOYMENTS: u64 = 3;
/// One in this many revisions of a deployment replaces its containers.
const REPLACE_EVERY: u64 = 20;
/// Gives every quarter a replacement in each deployment.
const MIN_APPLIES: u64 = 4 * DEPLOYMENTS * REPLACE_EVERY;

/// The snapshot interval, plus the entries that are kept behind a snapshot for slow followers.
const RAFT_ENTRIES_MAX: u64 = 8_192 + 10_240;
/// The state keeps each reply for this long, to deduplicate retries.
const REPLY_WINDOW: Duration = Duration::from_secs(600);

/// Estimated heap bytes per entry under this workload, including allocator overhead.
const RAFT_ENTRY_BYTES: u64 = 2_000;
const AUDIT_EVENT_BYTES: u64 = 1_200;
const REPLY_BYTES: u64 = 1_000;
/// redb's page cache holds a second copy of the log, up to this size.
const LOG_CACHE_BYTES: u64 = 4 << 20;
/// Unexplained growth up to this many MB counts as allocator noise.
const TOLERANCE_MB: f64 = 1.0;

/// The peak values during one quarter of the run, or the values at its start.
#[derive(Debug, Default)]
struct Sample {
    memory_mb: [f64; NODES as usize],
    raft_index: u64,
    audit_events: u64,
    replies: u64,
}

impl Sample {
    fn update_memory(&mut self, cluster: &Cluster) -> Result<()> {
        for (peak, node) in self.memory_mb.iter_mut().zip(cluster.nodes()) {
            let pid = node.process().pid().context("a daemon is not running")?;
            let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
            *peak = peak.max(anonymous_rss_mb(&status).context("a daemon has exited")?);
        }
        Ok(())
    }

    fn count_entries(&mut self, node: &Node) -> Result<()> {
        self.raft_index = node.raft_index()?;
        self.audit_events = node.ok(&["audit"])?.as_array().context("no audit log")?.len() as u64;
        Ok(())
    }

    fn raft_entries(&self) -> u64 {
        self.raft_index.min(RAFT_ENTRIES_MAX)
    }

    /// Returns the MB by which the bounded stores may have grown since `earlier`.
    fn allowance_since(&self, earlier: &Sample) -> f64 {
        let cache = |sample: &Sample| (sample.raft_index * RAFT_ENTRY_BYTES).min(LOG_CACHE_BYTES);
        // A store that shrinks counts as zero, because the allocator may keep its memory.
        let bytes = self.raft_entries().saturating_sub(earlier.raft_entries()) * RAFT_ENTRY_BYTES
            + cache(self).saturating_sub(cache(earlier))
            + self.audit_events.saturating_sub(earlier.audit_events) * AUDIT_EVENT_BYTES
            + self.replies.saturating_sub(earlier.replies) * REPLY_BYTES;
        bytes as f64 / 1e6
    }

    /// Returns the largest growth of any daemon in MB.
    fn growth_since(&self, earlier: &Sample) -> f64 {
        let pairs = self.memory_mb.iter().zip(earlier.memory_mb);
        pairs.map(|(after, before)| after - before).fold(f64::MIN, f64::max)
    }
}

pub(super) fn run(jaco: &Path, applies: u64, write: bool) -> Result<()> {
    ensure!(applies >= MIN_APPLIES, "--applies must be at least {MIN_APPLIES}");
    let mut samples = Default::default();
    with_cluster_of(jaco, "soak", NODES, NODES.into(), |cluster| {
        samples = measure(cluster, applies)?;
        Ok(())
    })?;
    let figures = figures(&samples);
    let mut section = Section::new("soak: memory", std::env::args().skip(1), METHOD);
    for figure in &figures {
        println!("{}", figure.summary());
        section.add(figure, None);
    }
    if write {
        section.write()?;
    }
    ensure!(levels_off(&figures), "memory keeps growing beyond the allowance for bounded stores");
    Ok(())
}

/// Returns a sample of the start and one of each quarter.
fn measure(cluster: &Cluster, applies: u64) -> Result<[Sample; 5]> {
    let mut samples: [Sample; 5] = Default::default();
    let names = (0..DEPLOYMENTS).map(|number| format!("soak-{number}"));
    let stacks = names.map(|name| Stack::new(&name, compose(0))).collect::<Result<Vec<_>>>()?;
    let mut applied_at: Vec<Instant> = Vec::new();
    for (quarter, sample) in (0..).zip(&mut samples) {
        // Quarter 0 only creates the deployments.
        for number in applied_at.len() as u64..DEPLOYMENTS + applies * quarter / 4 {
            // Each deployment is applied through a different node.
            let (index, round) = ((number % DEPLOYMENTS) as usize, number / DEPLOYMENTS);
            stacks[index].write(compose(round))?;
            let applied = cluster.node(index).ok(&["apply", &stacks[index].path()])?;
            ensure!(applied["revision"] == round + 1, "expected revision {}: {applied}", round + 1);
            applied_at.push(now());
            sample.update_memory(cluster)?;
        }
        sample.replies = applied_at.iter().filter(|at| at.elapsed() < REPLY_WINDOW).count() as u64;
        sample.count_entries(cluster.node(0))?;
        eprintln!("quarter {quarter}: {sample:.1?}");
    }
    Ok(samples)
}

/// The drain timeout is not part of a container's spec, so only a new `VERSION` replaces containers.
fn compose(round: u64) -> Value {
    let web = probe(json!({
        "environment": { "VERSION": round / REPLACE_EVERY },
        "deploy": { "replicas": 2, "update_config": { "parallelism": 0 } },
        "x-jaco": { "drain_timeout": format!("{}ms", 1 + round % REPLACE_EVERY) },
    }));
    json!({ "services": { "web": web } })
}

fn figures(samples: &[Sample; 5]) -> Vec<Figure> {
    let [start, _, middle, _, end] = samples;
    let largest = |sample: &Sample| sample.growth_since(&Sample::default());
    let totals = [
        ("memory at the start, largest", largest(start), "MB"),
        ("memory in the last quarter, largest", largest(end), "MB"),
        ("raft log at its longest", end.raft_entries() as f64, "entries"),
        ("audit log at the end", end.audit_events as f64, "events"),
        ("replies kept at the end", end.replies as f64, "replies"),
    ];
    let mut figures =
        totals.map(|(name, value, unit)| Figure::new(name, value, unit, Goal::None)).to_vec();
    for (quarter, pair) in (1..).zip(samples.windows(2)) {
        let name = format!("growth in quarter {quarter}, largest");
        figures.push(Figure {
            peer: Some(("allowance for bounded stores", pair[1].allowance_since(&pair[0]))),
            ..Figure::new(name, pair[1].growth_since(&pair[0]), "MB", Goal::None)
        });
    }
    // The first half is left out because it also fills the revision history and warms up buffers.
    let excess = end.growth_since(middle) - end.allowance_since(middle);
    let name = "growth beyond the allowance in the second half";
    figures.push(Figure::new(name, excess, "MB", Goal::AtMost(TOLERANCE_MB)));
    figures
}

fn levels_off(figures: &[Figure]) -> bool {
    figures.iter().all(|figure| figure.is_met() != Some(false))
}

/// Parses /proc/PID/status. Total RSS would also count pages of the binary as they are first used.
fn anonymous_rss_mb(status: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.split_whitespace().next()?.parse::<f64>().ok()? * 1_024.0 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a run with 1,000 log entries per quarter in which one daemon has this memory.
    fn passes(first_index: u64, memory: [f64; 5]) -> bool {
        levels_off(&figures(&std::array::from_fn(|quarter| Sample {
            memory_mb: [10.0, memory[quarter], 30.0],
            raft_index: first_index + 1_000 * quarter as u64,
            ..Sample::default()
        })))
    }

    #[test]
    fn a_store_explains_growth_only_until_it_is_full() {
        let growing = [10.0, 11.0, 12.0, 13.0, 14.0];
        assert!(passes(0, growing));
        assert!(!passes(RAFT_ENTRIES_MAX, growing));
        assert!(!passes(0, [10.0, 14.0, 18.0, 22.0, 26.0]));
    }

    #[test]
    fn warm_up_and_noise_are_not_leaks() {
        assert!(passes(RAFT_ENTRIES_MAX, [10.0, 18.0, 20.0, 20.6, 20.4]));
    }

    #[test]
    fn every_round_changes_the_file_but_few_change_the_container() {
        assert!((0..100).all(|round| compose(round) != compose(round + 1)));
        let env = |round| compose(round)["services"]["web"]["environment"].clone();
        assert_eq!((0..100).filter(|round| env(*round) != env(round + 1)).count(), 5);
    }

    #[test]
    fn only_anonymous_memory_counts() {
        assert_eq!(anonymous_rss_mb("VmRSS:\t9000 kB\nRssAnon:\t 1000 kB\n"), Some(1.024));
    }
}
