//! `cargo xtask soak --applies`: checks that repeated applies do not leak memory.
//!
//! The raft log, its cache and the revision history reach their limits in the first half of 2,000
//! applies. Two records per apply stay for longer: the audit event, and the reply kept for retries.
//! They get the only allowance, so a short run can miss a small leak. With 30,000 applies both
//! tables stop growing at about half time.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, probe, with_cluster_of};
use serde_json::{Value, json};
use xtask_report::{DistBuild, Figure, Goal, Section};

use crate::phases::now;

const METHOD: &str = "Three nodes run three deployments of two replicas, which are applied at the \
    same time. Every apply creates a revision, and one in 50 replaces the containers. Memory is \
    each daemon's median anonymous RSS per quarter. Each audit event (up to 10,000) and each reply \
    kept for retries (10 minutes) is allowed 1.5 KB, counted at their peak. Other growth from the \
    second to the last quarter counts as a leak.";

const NODES: u8 = 3;
/// One in this many revisions of a deployment replaces its containers.
const REPLACE_EVERY: u64 = 50;
/// In a shorter run the raft log still grows during the second quarter.
const MIN_APPLIES: u64 = 2_000;

const AUDIT_EVENTS_MAX: usize = 10_000;
/// The state keeps each reply for this long, to deduplicate retries.
const REPLY_WINDOW: Duration = Duration::from_mins(10);
/// Estimated size of an audit event or a reply, including its share of the snapshot buffers.
const RECORD_BYTES: f64 = 1_500.0;
/// Unexplained growth up to this many MB counts as allocator noise.
const TOLERANCE_MB: f64 = 1.0;

/// The values after one round of applies, or the medians of several rounds.
#[derive(Debug, Default)]
struct Sample {
    memory_mb: [f64; NODES as usize],
    /// The highest number of audit events and replies so far. The allocator keeps their memory when
    /// applies slow down and fewer replies remain.
    records: f64,
}

impl Sample {
    fn take(cluster: &Cluster, applied_at: &[Instant], peak: &mut usize) -> Result<Sample> {
        let mut memory_mb = [0.0; NODES as usize];
        for (memory, node) in memory_mb.iter_mut().zip(cluster.nodes()) {
            let pid = node.process().pid().context("a daemon is not running")?;
            for pid in [pid].into_iter().chain(node.host().proxies()) {
                let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
                *memory += anonymous_rss_mb(&status).context("a daemon or a proxy has exited")?;
            }
        }
        // Counted here, because listing the audit log would itself grow a daemon's heap.
        let audit_events = applied_at.len().min(AUDIT_EVENTS_MAX);
        let expired = applied_at.partition_point(|at| at.elapsed() > REPLY_WINDOW);
        *peak = (*peak).max(audit_events + applied_at.len() - expired);
        Ok(Sample { memory_mb, records: *peak as f64 })
    }

    /// The median ignores the short peaks of snapshots and rollouts.
    fn median(samples: &[Sample]) -> Sample {
        let median = |value: &dyn Fn(&Sample) -> f64| {
            let mut values: Vec<f64> = samples.iter().map(value).collect();
            values.sort_by(f64::total_cmp);
            values[values.len() / 2]
        };
        Sample {
            memory_mb: std::array::from_fn(|node| median(&|sample| sample.memory_mb[node])),
            records: median(&|sample| sample.records),
        }
    }

    /// Returns the MB that the records added since `earlier` may take.
    fn allowance_since(&self, earlier: &Sample) -> f64 {
        (self.records - earlier.records) * RECORD_BYTES / 1e6
    }

    /// Returns the largest growth of any daemon in MB.
    fn growth_since(&self, earlier: &Sample) -> f64 {
        let pairs = self.memory_mb.iter().zip(earlier.memory_mb);
        pairs.map(|(after, before)| after - before).fold(f64::MIN, f64::max)
    }
}

pub(super) fn run(jaco: &Path, applies: u64, write: bool) -> Result<()> {
    ensure!(applies >= MIN_APPLIES, "--applies must be at least {MIN_APPLIES}");
    let recorded = write.then(|| DistBuild::of(jaco)).transpose()?;
    let mut samples = Default::default();
    with_cluster_of(jaco, "soak", NODES, NODES.into(), |cluster| {
        samples = measure(cluster, applies)?;
        Ok(())
    })?;
    let figures = figures(&samples);
    let mut section = Section::new("soak: memory", std::env::args().skip(1), METHOD);
    for figure in &figures {
        println!("{}", figure.summary());
        section.add(figure);
    }
    if let Some(build) = &recorded {
        section.write(build)?;
    }
    ensure!(levels_off(&figures), "memory keeps growing beyond the allowance");
    Ok(())
}

/// Returns the medians of each quarter.
fn measure(cluster: &Cluster, applies: u64) -> Result<[Sample; 4]> {
    let names = (0..NODES).map(|number| format!("soak-{number}"));
    let stacks = names.map(|name| Stack::new(&name, compose(0))).collect::<Result<Vec<_>>>()?;
    let rounds = applies.div_ceil(4 * u64::from(NODES));
    let (mut applied_at, mut peak) = (Vec::new(), 0);
    let mut medians: [Sample; 4] = Default::default();
    for (quarter, median) in (0..).zip(&mut medians) {
        let mut samples = Vec::new();
        for round in quarter * rounds..(quarter + 1) * rounds {
            apply_all(cluster, &stacks, round)?;
            applied_at.extend([now(); NODES as usize]);
            samples.push(Sample::take(cluster, &applied_at, &mut peak)?);
        }
        *median = Sample::median(&samples);
        eprintln!("{} applies in {:.0?}: {median:.1?}", applied_at.len(), applied_at[0].elapsed());
    }
    Ok(medians)
}

/// Applies each deployment through a different node, all at once, and waits for the rollouts.
fn apply_all(cluster: &Cluster, stacks: &[Stack], round: u64) -> Result<()> {
    let apply = |node: &Node, stack: &Stack| {
        let applied = node.redeploy(stack, compose(round))?;
        ensure!(applied["revision"] == round + 1, "expected revision {}: {applied}", round + 1);
        Ok(())
    };
    thread::scope(|scope| {
        let pairs = stacks.iter().zip(cluster.nodes());
        let threads: Vec<_> =
            pairs.map(|(stack, node)| scope.spawn(move || apply(node, stack))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().ok().context("an apply panicked")?)
    })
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

fn figures(quarters: &[Sample; 4]) -> Vec<Figure> {
    let mut figures = Vec::new();
    for (quarter, sample) in (1..).zip(quarters) {
        let name = format!("memory in quarter {quarter}, largest");
        figures.push(Figure::new(name, sample.growth_since(&Sample::default()), "MB", Goal::None));
    }
    let [_, second, _, last] = quarters;
    let goal = Goal::AtMost(last.allowance_since(second) + TOLERANCE_MB);
    figures.push(Figure::new(
        "growth after quarter 2, largest",
        last.growth_since(second),
        "MB",
        goal,
    ));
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

    /// Judges a run in which one daemon has this memory.
    fn passes(records_per_quarter: f64, memory: [f64; 4]) -> bool {
        levels_off(&figures(&std::array::from_fn(|quarter| Sample {
            memory_mb: [10.0, memory[quarter], 30.0],
            records: records_per_quarter * quarter as f64,
        })))
    }

    #[test]
    fn only_new_records_explain_growth() {
        let growing = [10.0, 11.0, 12.0, 13.0];
        assert!(passes(1_000.0, growing));
        assert!(!passes(0.0, growing));
        assert!(!passes(1_000.0, [10.0, 12.5, 15.0, 17.5]));
    }

    #[test]
    fn warm_up_and_noise_are_not_leaks() {
        assert!(passes(0.0, [10.0, 20.0, 20.6, 20.4]));
    }

    #[test]
    fn every_round_changes_the_file_but_few_change_the_container() {
        assert!((0..100).all(|round| compose(round) != compose(round + 1)));
        let env = |round| compose(round)["services"]["web"]["environment"].clone();
        assert_eq!((0..100).filter(|round| env(*round) != env(round + 1)).count(), 2);
    }

    #[test]
    fn only_anonymous_memory_counts() {
        assert_eq!(anonymous_rss_mb("VmRSS:\t9000 kB\nRssAnon:\t 1000 kB\n"), Some(1.024));
    }
}
