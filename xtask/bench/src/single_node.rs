//! `cargo xtask bench house`: the apply and the idle daemon of a single node.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::{IMAGE, Node, with_cluster_of};
use jaco_lab::{ensure_tools, until_every};
use serde_json::json;

use super::bare::Bare;
use super::measure::{self, cpu_seconds, ms, percentile, pss_mb, rss_mb, timed};
use super::{DistBuild, Figure, Goal, Reporter, given_or_release};

/// Measure a single node: startup, apply and idle usage.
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
    pub(crate) jaco: Option<PathBuf>,
}

/// Figure names repeat this number.
const REPLICAS: usize = 30;

const METHOD: &str = "The static release binary runs on one lab host. An apply is timed until the \
    engine lists 30 running containers; the bare engine gets all of them at once through its API. \
    Memory is the daemon's RSS, or the sum of the PSS of daemon and proxy. CPU time is that of both.";

impl SingleNode {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let mut reporter = Reporter::new("house", self.json, recorded)?;
        let jaco = given_or_release(self.jaco)?;
        reporter.record(&cli_start(&jaco)?)?;
        ensure_tools()?;
        with_cluster_of(&jaco, "bench", 1, 0, |cluster| {
            cluster.node(0).init("bench")?;
            on_a_node(cluster.node(0), &mut reporter, Duration::from_secs(self.rest))
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn on_a_node(node: &Node, reporter: &mut Reporter, rest: Duration) -> Result<()> {
    reporter.record(&apply(node)?)?;
    for figure in measure_idle(node, rest)? {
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
fn apply(node: &Node) -> Result<Figure> {
    let peer = Bare::new(std::slice::from_ref(node.host()))?.start_replicas(0..REPLICAS)?;
    let dir = node.host().data_dir().join("bench");
    fs::create_dir_all(&dir)?;
    let compose = json!({
        "name": "bench",
        "services": { "web": { "image": IMAGE, "deploy": { "replicas": REPLICAS } } },
    });
    // JSON is YAML.
    fs::write(dir.join("compose.yaml"), compose.to_string())?;
    let path = dir.to_str().context("the lab's path is not UTF-8")?;
    let (ours, ()) = timed(|| {
        node.ok(&["apply", path, "--detach"])?;
        wait_for_containers(node, "jaco.deployment=bench")
    })?;
    node.ok(&["wait", "bench"])?;
    Ok(Figure {
        name: "apply to 30 running containers".into(),
        value: ours.as_secs_f64(),
        unit: "s",
        peer: Some(("bare engine", peer.as_secs_f64())),
        goal: Goal::RatioAtMost(1.05),
    })
}

/// Polls the engine's API, because repeatedly starting its client would slow the measurement down.
fn wait_for_containers(node: &Node, label: &str) -> Result<()> {
    let engine = node.host().engine();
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

/// Measures the memory, CPU time and new log entries of an idle daemon and its proxy.
fn measure_idle(node: &Node, rest: Duration) -> Result<Vec<Figure>> {
    let pid = node.process().pid().context("the daemon is not running")?;
    let index = || node.raft_index().map(|index| index as f64);
    let processes = [vec![pid], node.host().proxies()].concat();
    let total = |value: fn(u32) -> Result<f64>| -> Result<f64> {
        processes.iter().copied().map(value).sum()
    };
    let (cpu, entries) = (total(cpu_seconds)?, index()?);
    measure::sleep(rest);
    let minutes = rest.as_secs_f64() / 60.0;
    let cpu = total(cpu_seconds)? - cpu;
    Ok(vec![
        Figure::new("idle memory with 30 replicas", rss_mb(pid)?, "MB", Goal::AtMost(40.0)),
        Figure::new(
            "idle PSS of daemon and proxy with 30 replicas",
            total(pss_mb)?,
            "MB",
            Goal::None,
        ),
        Figure::new(
            "idle cpu with 30 replicas",
            cpu / rest.as_secs_f64() * 100.0,
            "% of a core",
            Goal::AtMost(1.0),
        ),
        Figure::new(
            "raft entries per idle minute with 30 replicas",
            (index()? - entries) / minutes,
            "entries",
            Goal::AtMost(0.0),
        ),
    ])
}
