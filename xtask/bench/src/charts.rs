//! `cargo xtask bench charts`: the cost of 14 days of samples on one node.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_inspect_core::{
    ContainerReading, CpuTicks, MINUTES_MAX, Reading, Requests, RouteKey, STEP_MS, ServiceKey,
    Space, Tier, UsageStore,
};
use jaco_it::{IMAGE, Node, Random, unix_ms, with_cluster_of};
use jaco_lab::{ensure_tools, until_every};
use jaco_model::{ClusterId, WallMs};
use serde_json::{Map, Value, json};

use crate::measure::{ms, peak_rss_mb, reset_peak, rss_mb, timed};
use crate::{DistBuild, Figure, Goal, Reporter, given_or_release};

const METHOD: &str = "One lab host runs 100 services with a container each. While its daemon is \
    stopped, the product's own store writes 14 days of random samples of them and of 20 busy \
    routes. Memory is the daemon's RSS after a start with these files and all requests, less that \
    after a start without samples. Each chart is requested five times for 1, 6 and 24 hours and \
    for 7 and 14 days, and the slowest reply counts, with the client's parsing.";

const DEPLOYMENT: &str = "bench";
const SERVICES: u64 = 100;
const ROUTES: u64 = 20;
const RANGES_MINUTES: [u32; 5] = [60, 360, 1_440, 10_080, MINUTES_MAX];

/// Measure the disk, memory and time that 14 days of the dashboard's charts take.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "charts")]
pub(crate) struct Charts {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

impl Charts {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let mut reporter = Reporter::new("charts", self.json, recorded)?;
        let jaco = given_or_release(self.jaco)?;
        ensure_tools()?;
        with_cluster_of(&jaco, "bench", 1, 1, |cluster| {
            measure(cluster.node_mut(0), &mut reporter)
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn measure(node: &mut Node, reporter: &mut Reporter) -> Result<()> {
    // A network has at most 61 addresses on a node.
    let service = |number: u64| {
        let network = if number < SERVICES / 2 { "front" } else { "back" };
        (service_name(number), json!({ "image": IMAGE, "networks": [network] }))
    };
    let services = Map::from_iter((0..SERVICES).map(service));
    let networks = json!({ "front": {}, "back": {} });
    node.deploy(DEPLOYMENT, json!({ "services": services, "networks": networks }))?;
    let no_samples = |_: &ClusterId| Ok([Vec::new(), Vec::new()]);
    // The first start after the deploy has more to do than later ones, and keeps more memory.
    restart_with(node, no_samples)?;
    let without_samples = rss_mb(restart_with(node, no_samples)?)?;
    let pid = restart_with(node, fourteen_days)?;
    reset_peak(pid)?;
    for of in ["nodes", "services", "routes"] {
        let name = format!("slowest chart of {of}");
        reporter.record(&Figure::new(name, ms(slowest(node, of)?), "ms", Goal::AtMost(300.0)))?;
    }
    let mut stored = 0;
    for entry in fs::read_dir(node.daemon_dir().join("usage"))? {
        stored += entry?.metadata()?.blocks() * 512;
    }
    for (name, value, goal) in [
        ("disk for samples", stored as f64 / 1e6, Goal::AtMost(100.0)),
        ("the daemon without samples", without_samples, Goal::None),
        ("growth of the daemon", rss_mb(pid)? - without_samples, Goal::AtMost(5.0)),
        ("growth during a request", peak_rss_mb(pid)? - without_samples, Goal::None),
    ] {
        reporter.record(&Figure::new(name, value, "MB", goal))?;
    }
    Ok(())
}

fn service_name(number: u64) -> String {
    format!("service-{number}")
}

/// Starts the daemon with other files, and returns its process id once it has sampled all services.
fn restart_with(
    node: &mut Node,
    files: impl FnOnce(&ClusterId) -> Result<[Vec<u8>; 2]>,
) -> Result<u32> {
    await_sample(node, unix_ms())?;
    let view = node.view()?;
    let cluster = ClusterId::new(view["cluster_id"].as_str().context("no cluster id")?);
    node.daemon().kill()?;
    for (tier, bytes) in [Tier::FINE, Tier::COARSE].into_iter().zip(files(&cluster)?) {
        fs::write(node.daemon_dir().join("usage").join(tier.file_name), bytes)?;
    }
    let started_ms = unix_ms();
    node.daemon().start_again()?;
    await_sample(node, started_ms + STEP_MS)?;
    node.process().pid().context("the daemon is not running")
}

fn await_sample(node: &Node, since_ms: u64) -> Result<()> {
    let path = format!("/v1/usage?of=services&since={}", since_ms.next_multiple_of(STEP_MS));
    until_every(
        "a sample of each service",
        Duration::from_secs(180),
        Duration::from_secs(1),
        || {
            let view = node.api().get(&path).unwrap_or_default();
            let is_new = view["end"].as_str().and_then(WallMs::parse_rfc3339)
                > Some(WallMs(since_ms.next_multiple_of(STEP_MS)));
            let count = view["services"].as_array().map_or(0, Vec::len);
            Ok((is_new && count as u64 == SERVICES).then_some(()))
        },
    )
}

/// Returns the files of a node whose figures vary at random, so that they take the most room.
fn fourteen_days(cluster: &ClusterId) -> Result<[Vec<u8>; 2]> {
    let mut store = UsageStore::open(cluster, |_| Vec::new());
    let mut random = Random::new(1);
    let now_ms = unix_ms();
    let mut reading = first_reading(WallMs(now_ms));
    for at_ms in (now_ms - u64::from(MINUTES_MAX) * 60_000..now_ms).step_by(STEP_MS as usize) {
        let space = Some(Space { used: random.below(1 << 36), total: 1 << 36 });
        (reading.at_ms, reading.memory, reading.disk) = (at_ms, space, space);
        reading.cpu = Some(CpuTicks { busy: at_ms / 2, total: at_ms });
        for container in reading.containers.values_mut() {
            container.cpu_ns += random.below(30_000_000_000);
            container.memory_bytes = 1 + random.below(1 << 33);
        }
        for count in reading.routes.values_mut().flat_map(|requests| &mut requests.durations) {
            *count += random.below(1_000);
        }
        store.record(WallMs(at_ms), reading.clone())?;
    }
    Ok(store.into_files())
}

fn first_reading(applied_at: WallMs) -> Reading {
    let mut reading = Reading::default();
    reading.applied_at.insert(DEPLOYMENT.into(), applied_at);
    for name in (0..SERVICES).map(service_name) {
        let service = ServiceKey { deployment: DEPLOYMENT.into(), service: name.as_str().into() };
        let container = ContainerReading {
            service,
            age_ms: None,
            cpu_ns: 0,
            memory_bytes: 0,
            cache_bytes: 0,
            peak_bytes: 0,
        };
        reading.containers.insert(name, container);
    }
    for number in 0..ROUTES {
        let domain = format!("site-{number}.example.com");
        let route = RouteKey { domain, path: String::new(), deployment: DEPLOYMENT.into() };
        reading.routes.insert(route, Requests::default());
    }
    reading
}

/// Returns the longest time of a request, each of which must have the samples of its whole range.
fn slowest(node: &Node, of: &str) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    for minutes in RANGES_MINUTES.repeat(5) {
        let path = format!("/v1/usage?of={of}&minutes={minutes}");
        let (time, view) = timed(|| node.api().get(&path))?;
        let figure = if of == "routes" { "p95_ms" } else { "memory_bytes" };
        let reaches_back = |series: &Value| series[figure][0].is_number();
        let all = view[of].as_array().context("no series")?;
        ensure!(!all.is_empty() && all.iter().all(reaches_back), "{path} lacks samples");
        longest = longest.max(time);
    }
    Ok(longest)
}
