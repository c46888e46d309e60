//! Resource usage of an idle cluster, and of snapshots of a large state.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::until_every;
use serde_json::json;

use super::Bench;
use super::failover::Cluster;
use super::jaco::Jaco;
use super::load::Writer;
use crate::measure::{cpu_seconds, peak_rss_mb, reset_peak, rss_mb, sleep, thread_seconds, timed};
use crate::{Figure, Goal, Reporter};

pub(super) const IDLE_METHOD: &str = "Three nodes run 30 replicas and get no requests. Memory \
    (RSS) and CPU time are those of the daemon that uses the most.";

pub(super) const SNAPSHOT_METHOD: &str = "One node holds 100,000 replicas that cannot be placed. \
    Clients write until it takes a snapshot. The daemon is then killed and restarted.";

/// Size of the idle cluster.
const IDLE_NODES: usize = 3;
const REPLICAS: usize = 30;

/// Number of unplaceable replicas in the large state.
const ENTITIES: usize = 100_000;

/// Clients that make the log long enough for a snapshot.
const CLIENTS: usize = 16;

/// Slightly more than the daemon's minimum interval between snapshots.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(31);

/// Timeout for the writes to trigger a snapshot.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(120);

/// The thread that encodes snapshots.
const THREAD: &str = "raft-snapshot";

pub(super) fn measure_idle(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    let jaco = Jaco::start(binary, bench.hosts(IDLE_NODES)?)?;
    let web = json!({
        "image": PROBE_IMAGE, "pull_policy": "never", "deploy": { "replicas": REPLICAS },
    });
    jaco.apply("rest", json!({ "web": web }), true)?;
    jaco.settle()?;
    let cpu = || jaco.pids().into_iter().map(cpu_seconds).collect::<Result<Vec<_>>>();
    let (cpu_before, index) = (cpu()?, jaco.index()?);
    sleep(bench.rest);
    let entries = (jaco.index()? - index) as f64;
    let used = cpu()?.into_iter().zip(cpu_before).map(|(after, before)| after - before);
    let used = used.fold(0.0, f64::max);
    let rss = jaco.pids().into_iter().map(rss_mb).collect::<Result<Vec<_>>>()?;
    jaco.call(0, &["delete", "rest", "--yes"])?;
    let of = "3 nodes, 30 replicas";
    for (name, value, unit, most) in [
        ("raft entries per idle minute", entries / bench.rest.as_secs_f64() * 60.0, "entries", 0.0),
        ("idle memory, largest", rss.into_iter().fold(0.0, f64::max), "MB", 40.0),
        ("idle cpu, largest", used / bench.rest.as_secs_f64() * 100.0, "% of a core", 1.0),
    ] {
        let (name, goal) = (format!("{name}, {of}").into(), Goal::AtMost(most));
        reporter.record(&Figure { name, value, unit, peer: None, goal })?;
    }
    Ok(())
}

pub(super) fn snapshot(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    let mut jaco = Jaco::start(binary, bench.hosts(1)?)?;
    jaco.apply_target()?;
    let parked = json!({
        "image": PROBE_IMAGE,
        "pull_policy": "never",
        "deploy": {
            "replicas": ENTITIES,
            "placement": { "constraints": ["node.labels.nowhere == yes"] },
        },
    });
    jaco.apply("parked", json!({ "web": parked }), false)?;
    jaco.settle()?;
    let pid = jaco.pids().first().copied().context("the daemon is not running")?;
    let directory = jaco.data_dir()?.join("raft");
    sleep(SNAPSHOT_INTERVAL);
    let (before, cpu) = (snapshots(&directory)?, thread_seconds(pid, THREAD)?);
    let plain = rss_mb(pid)?;
    reset_peak(pid)?;
    let file = write_until_snapshot(&jaco, &directory, &before)?;
    let encoding = thread_seconds(pid, THREAD)? - cpu;
    let (size, peak) = (fs::metadata(&file)?.len() as f64 / 1e6, peak_rss_mb(pid)?);
    // This check follows the memory readings because the large response needs memory too.
    let rows = jaco.api(0)?.get("/v1/replicas")?.as_array().map_or(0, Vec::len);
    ensure!(rows == ENTITIES, "{rows} replicas instead of {ENTITIES}");
    jaco.kill(0)?;
    let (start, _) = timed(|| {
        jaco.restore(0)?;
        jaco.wait_until_healthy()
    })?;
    let of = "100,000 entities";
    for (name, value, unit) in [
        (format!("snapshot of {of}, size"), size, "MB"),
        (format!("snapshot of {of}, cpu time"), encoding, "s"),
        (format!("memory with {of}"), plain, "MB"),
        (format!("peak memory during a snapshot of {of}"), peak, "MB"),
        (format!("start from a snapshot of {of} until healthy"), start.as_secs_f64(), "s"),
    ] {
        reporter.record(&Figure {
            name: name.into(),
            value,
            unit,
            peer: None,
            goal: Goal::None,
        })?;
    }
    Ok(())
}

/// Snapshot files of a store.
fn snapshots(directory: &Path) -> Result<BTreeSet<PathBuf>> {
    let entries = fs::read_dir(directory).with_context(|| format!("{}", directory.display()))?;
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    Ok(paths.filter(|path| path.extension().is_some_and(|end| end == "snap")).collect())
}

/// Writes until a new snapshot appears, and returns its path.
fn write_until_snapshot(
    jaco: &Jaco,
    directory: &Path,
    before: &BTreeSet<PathBuf>,
) -> Result<PathBuf> {
    let done = AtomicBool::new(false);
    let writers = jaco.writers(CLIENTS, false)?;
    let work = |mut writer: Box<dyn Writer>| {
        while !done.load(Ordering::Relaxed) {
            writer.write()?;
        }
        Ok::<_, anyhow::Error>(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> =
            writers.into_iter().map(|writer| scope.spawn(|| work(writer))).collect();
        let file = until_every("a snapshot", SNAPSHOT_LIMIT, Duration::from_millis(20), || {
            Ok(snapshots(directory)?.difference(before).next().cloned())
        });
        done.store(true, Ordering::Relaxed);
        for worker in workers {
            worker.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        file
    })
}
