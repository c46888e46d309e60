//! `cargo xtask bench house`: a single node, idle and under load.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::site::{Binaries, PROBE_IMAGE, Site};
use jaco_lab::{Engine, probe_binary, until_every};
use serde_json::json;

use super::bare::Bare;
use super::measure::{self, cpu_seconds, ms, percentile, rss_mb, timed};
use super::{Figure, Goal, Reporter, given_or_release};

/// Measure a single node: startup, apply, idle usage and commits.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "house")]
pub(crate) struct SingleNode {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// seconds of the idle measurement (default 60)
    #[argh(option, default = "60")]
    rest: u64,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// Figure names repeat this number.
const REPLICAS: usize = 30;

const METHOD: &str = "The static release binary runs on one lab host. An apply is timed until the \
    engine lists 30 running containers; the bare engine gets all of them at once through its API. \
    Memory is the daemon's RSS. Durable changes are scale requests to the API for 5 s, \
    compared with 512-byte appends with fdatasync on the same disk.";

impl SingleNode {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let mut reporter = Reporter::new("house", self.json, write)?;
        let jaco = given_or_release(self.jaco)?;
        reporter.record(&cli_start(&jaco)?)?;
        let site = Site::up("bench", &Binaries { jaco, probe: probe_binary()? })?;
        let outcome = on_a_node(&site, &mut reporter, Duration::from_secs(self.rest));
        let cleaned = site.down();
        outcome.and(cleaned)?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn on_a_node(site: &Site, reporter: &mut Reporter, rest: Duration) -> Result<()> {
    reporter.record(&apply(site)?)?;
    for figure in measure_idle(site, rest)? {
        reporter.record(&figure)?;
    }
    // This runs last because the replies stored for retries would inflate the idle memory.
    for figure in proposals(site)? {
        reporter.record(&figure)?;
    }
    Ok(())
}

/// Times `jaco version` from exec to exit, compared with the Docker client.
fn cli_start(jaco: &PathBuf) -> Result<Figure> {
    let median = |mut command: Command| -> Result<f64> {
        command.stdout(Stdio::null()).stdin(Stdio::null());
        let mut samples = Vec::new();
        for _ in 0..50 {
            let (took, status) = timed(|| Ok(command.status()?))?;
            ensure!(status.success(), "{command:?}: {status}");
            samples.push(took);
        }
        Ok(ms(percentile(&mut samples, 0.5)))
    };
    let mut ours = Command::new(jaco);
    ours.arg("version");
    let mut docker = Command::new("docker");
    docker.arg("--version");
    Ok(Figure {
        name: "cli start, median".into(),
        value: median(ours)?,
        unit: "ms",
        peer: Some(("docker --version", median(docker)?)),
        goal: Goal::AtMost(20.0),
    })
}

/// Times an apply until 30 containers run, compared with the same containers on the bare engine.
fn apply(site: &Site) -> Result<Figure> {
    let peer = Bare::new(std::slice::from_ref(site.host()))?.start_replicas(0..REPLICAS)?;
    let dir = site.host().data_dir().join("bench");
    fs::create_dir_all(&dir)?;
    let compose = json!({
        "name": "bench",
        "services": { "web": { "image": PROBE_IMAGE, "deploy": { "replicas": REPLICAS } } },
    });
    // JSON is YAML.
    fs::write(dir.join("compose.yaml"), compose.to_string())?;
    let path = dir.to_str().context("the lab's path is not UTF-8")?;
    let (ours, ()) = timed(|| {
        site.jaco(&["apply", path, "--detach"])?;
        wait_for_containers(site, "jaco.deployment=bench")
    })?;
    site.jaco(&["wait", "bench"])?;
    Ok(Figure {
        name: "apply to 30 running containers".into(),
        value: ours.as_secs_f64(),
        unit: "s",
        peer: Some(("bare engine", peer.as_secs_f64())),
        goal: Goal::RatioAtMost(1.05),
    })
}

/// Polls the engine's API, because repeatedly starting its client would slow the measurement down.
fn wait_for_containers(site: &Site, label: &str) -> Result<()> {
    let engine = site.host().engine();
    let path = format!("/containers/json?filters=%7B%22label%22%3A%5B%22{label}%22%5D%7D");
    until_every(
        "30 running containers",
        Duration::from_secs(180),
        Duration::from_millis(50),
        || {
            let running = engine.get(&path)?.as_array().map_or(0, Vec::len);
            Ok((running >= REPLICAS).then_some(()))
        },
    )
}

/// Measures the memory, CPU time and new log entries of an idle daemon.
fn measure_idle(site: &Site, rest: Duration) -> Result<Vec<Figure>> {
    let pid = site.daemon().pid().context("the daemon is not running")?;
    let index = || -> Result<f64> {
        let status = site.json(&["cluster", "status"])?;
        status["raft_index"].as_f64().context("no raft_index")
    };
    let (cpu, entries) = (cpu_seconds(pid)?, index()?);
    measure::sleep(rest);
    let minutes = rest.as_secs_f64() / 60.0;
    let cpu = cpu_seconds(pid)? - cpu;
    Ok(vec![
        Figure {
            name: "idle memory with 30 replicas".into(),
            value: rss_mb(pid)?,
            unit: "MB",
            peer: None,
            goal: Goal::AtMost(40.0),
        },
        Figure {
            name: "idle cpu with 30 replicas".into(),
            value: cpu / rest.as_secs_f64() * 100.0,
            unit: "% of a core",
            peer: None,
            goal: Goal::AtMost(1.0),
        },
        Figure {
            name: "raft entries per idle minute with 30 replicas".into(),
            value: (index()? - entries) / minutes,
            unit: "entries",
            peer: None,
            goal: Goal::AtMost(0.0),
        },
    ])
}

/// Size of one raw append in bytes, about the same as one proposal of this benchmark.
const RECORD: usize = 512;
/// Duration of each proposal run.
const RUN: Duration = Duration::from_secs(5);

/// Measures commits through the API with 1 and 64 clients, compared with raw fdatasync appends.
fn proposals(site: &Site) -> Result<Vec<Figure>> {
    let dir = site.host().data_dir().join("tiny");
    fs::create_dir_all(&dir)?;
    let compose = format!("name: tiny\nservices: {{a: {{image: {PROBE_IMAGE}, scale: 0}}}}\n");
    fs::write(dir.join("compose.yaml"), compose)?;
    site.jaco(&["apply", dir.to_str().context("the lab's path is not UTF-8")?])?;
    let mut raw = raw_appends(&site.host().data_dir().join("raw"))?;
    let raw_rate = raw.len() as f64 / RUN.as_secs_f64();
    let raw_p99 = ms(percentile(&mut raw, 0.99));
    let mut one = changes(site, 1)?;
    let many = changes(site, 64)?;
    site.jaco(&["delete", "tiny"])?;
    Ok(vec![
        Figure {
            name: "durable changes per second, 64 clients".into(),
            value: many.len() as f64 / RUN.as_secs_f64(),
            unit: "1/s",
            peer: Some(("raw fdatasync appends, sequential", raw_rate)),
            goal: Goal::RatioAtLeast(0.5),
        },
        Figure {
            name: "durable change p99, one client".into(),
            value: ms(percentile(&mut one, 0.99)),
            unit: "ms",
            peer: Some(("raw fdatasync append p99", raw_p99)),
            goal: Goal::RatioAtMost(10.0),
        },
    ])
}

fn raw_appends(path: &PathBuf) -> Result<Vec<Duration>> {
    let mut file = File::create(path)?;
    let record = [7; RECORD];
    let mut samples = Vec::new();
    let (_, ()) = timed(|| {
        let mut spent = Duration::ZERO;
        while spent < RUN {
            let (took, ()) =
                timed(|| Ok(file.write_all(&record).and_then(|()| file.sync_data())?))?;
            spent += took;
            samples.push(took);
        }
        Ok(())
    })?;
    fs::remove_file(path)?;
    Ok(samples)
}

/// Runs closed-loop clients and returns the latency of every change.
fn changes(site: &Site, clients: usize) -> Result<Vec<Duration>> {
    let api = Engine::new(site.daemon().socket());
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..clients)
            .map(|_| {
                scope.spawn(|| -> Result<Vec<Duration>> {
                    let mut samples = Vec::new();
                    let body = json!({ "services": { "a": 0 } });
                    while !done.load(Ordering::Relaxed) {
                        let (took, _) = timed(|| api.post("/v1/deployments/tiny/scale", &body))?;
                        samples.push(took);
                    }
                    Ok(samples)
                })
            })
            .collect();
        measure::sleep(RUN);
        done.store(true, Ordering::Relaxed);
        let mut all = Vec::new();
        for worker in workers {
            let samples = worker.join().map_err(|_| anyhow::anyhow!("a client panicked"))?;
            all.extend(samples?);
        }
        Ok(all)
    })
}
