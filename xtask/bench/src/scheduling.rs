//! `cargo xtask bench scheduling`: placement time by cluster size, rollouts, downtime and jobs.

mod downtime;
mod jobs;
mod rollouts;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_lab::Host;
use jaco_manifest::parse_document;
use jaco_model::command::{ApplyDeployment, Command, Envelope, InitCluster, InstanceReport};
use jaco_model::entity::{
    Capacity, Documents, ImagePin, Instance, InstanceState, Ipam, Node, NodeFacts, NodeStatus,
    Origin, Platform,
};
use jaco_model::event::Event;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{
    ClusterId, DeploymentName, Identity, NodeId, NodeName, RequestId, ServiceName, WallMs, level,
};
use jaco_scheduler::{Dirty, Effect, Input, Scheduler, Settings};
use jaco_state::State;
use serde_json::{Value, json};

use super::measure::{ms, rss_mb, stopwatch};
use super::{Figure, Goal, PartSpec, Reporter};

/// Measure placement, rollouts (against Docker Swarm), single-replica downtime (against Docker) and
/// jobs (against Docker Compose).
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "scheduling")]
pub(crate) struct Scheduling {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// largest cluster size for placement (default 5000)
    #[argh(option, default = "5_000")]
    nodes: usize,
    /// measure only this part: placement, rollouts, downtime or jobs; may be given several times
    #[argh(option, from_str_fn(part))]
    part: Vec<Part>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Placement,
    Rollouts,
    Downtime,
    Jobs,
}

const PARTS: [PartSpec<Part>; 4] = [
    ("placement", Part::Placement, PLACEMENT_METHOD),
    ("rollouts", Part::Rollouts, rollouts::METHOD),
    ("downtime", Part::Downtime, downtime::METHOD),
    ("jobs", Part::Jobs, jobs::METHOD),
];

fn part(text: &str) -> Result<Part, String> {
    super::parse_part(&PARTS, text)
}

const PLACEMENT_METHOD: &str = "The daemon's scheduler and state machine run in one process with \
    simulated nodes and 20 replicas per node. Only the scheduler's time counts. Adding one \
    replica is the median of nine changes.";

/// Cluster sizes, with the goals in milliseconds for placing all replicas and for one change.
const SIZES: [(usize, Goal, Goal); 3] = [
    (50, Goal::AtMost(100.0), Goal::None),
    (500, Goal::None, Goal::None),
    (5_000, Goal::AtMost(20_000.0), Goal::AtMost(50.0)),
];
/// Replicas per node, services per deployment and replicas per service.
const PER_NODE: usize = 20;
const SERVICES: usize = 10;
const REPLICAS: usize = 10;
/// Number of single changes; their median is reported.
const CHANGES: usize = 9;

impl Scheduling {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let is_linked = |part: &Part| matches!(part, Part::Placement | Part::Jobs);
        if cfg!(debug_assertions) && (self.part.is_empty() || self.part.iter().any(is_linked)) {
            return super::exec_release_build();
        }
        let reporter = Reporter::new("scheduling", self.json.clone(), write)?;
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Placement => {
                let mut sizes = SIZES.into_iter().filter(|(nodes, ..)| *nodes <= self.nodes);
                sizes.try_for_each(|(n_nodes, all, one)| measure(n_nodes, all, one, reporter))
            }
            Part::Rollouts => {
                self.on_lab(3, |jaco, hosts| rollouts::measure(jaco, hosts, reporter))
            }
            Part::Downtime => {
                self.on_lab(1, |jaco, hosts| downtime::measure(jaco, hosts, reporter))
            }
            Part::Jobs => {
                jobs::measure_schedules(reporter)?;
                self.on_lab(1, |jaco, hosts| jobs::measure_run(jaco, hosts, reporter))
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }

    fn on_lab(&self, hosts: u8, measure: impl FnOnce(&Path, &[Host]) -> Result<()>) -> Result<()> {
        crate::on_lab("bench-scheduling", self.jaco.clone(), hosts, measure)
    }
}

fn measure(n_nodes: usize, all: Goal, one: Goal, reporter: &mut Reporter) -> Result<()> {
    let n_replicas = n_nodes * PER_NODE;
    let memory = rss_mb(std::process::id())?;
    let mut cluster = Cluster::new(n_nodes)?;
    let service = json!({"image": "web:1", "deploy": {
        "replicas": REPLICAS,
        "resources": {"reservations": {"cpus": "0.1", "memory": "64M"}},
    }});
    for number in 0..n_replicas / SERVICES / REPLICAS {
        cluster.apply(&format!("d{number}"), &service)?;
    }
    cluster.settle()?;
    let placed = cluster.state.instances.len();
    ensure!(placed == n_replicas, "{placed} of {n_replicas} replicas were placed");
    let cold = std::mem::take(&mut cluster.scheduler_time);
    let used = rss_mb(std::process::id())? - memory;
    let mut single = Vec::new();
    for number in 0..CHANGES {
        let name = format!("d{number}");
        cluster.scale(&name, REPLICAS + 1)?;
        cluster.settle()?;
        single.push(std::mem::take(&mut cluster.scheduler_time));
    }
    single.sort();
    let placed = cluster.state.instances.len();
    ensure!(placed == n_replicas + CHANGES, "{placed} replicas after {CHANGES} more");
    let place = format!("of {n_replicas} replicas on {n_nodes} nodes");
    let figure = |name: String, value, unit, goal| Figure {
        name: name.into(),
        value,
        unit,
        peer: None,
        goal,
    };
    reporter.record(&figure(format!("placement {place}"), ms(cold), "ms", all))?;
    reporter.record(&figure(
        format!("adding one replica to a cluster {place}"),
        ms(single[CHANGES / 2]),
        "ms",
        one,
    ))?;
    reporter.record(&figure(format!("memory for the state {place}"), used, "MB", Goal::None))
}

/// A state machine and the leader's scheduler, without real nodes.
struct Cluster {
    state: State,
    scheduler: Scheduler,
    now: u64,
    /// Time spent in the scheduler.
    scheduler_time: Duration,
    /// Deployments that changed since the scheduler's last input.
    changed: BTreeSet<DeploymentName>,
}

impl Cluster {
    fn new(n_nodes: usize) -> Result<Cluster> {
        let scheduler = Scheduler::new(Settings::default(), 1);
        let state = State::default();
        let mut cluster = Cluster {
            state,
            scheduler,
            now: 1_000,
            scheduler_time: Duration::ZERO,
            changed: BTreeSet::new(),
        };
        // The pool must have enough blocks for every network on every node.
        let ipam: Ipam = serde_json::from_value(json!({"pool": "10.0.0.0/8", "block_prefix": 28}))?;
        cluster.send(Command::InitCluster(Box::new(InitCluster {
            cluster_id: ClusterId::new("00000000-0000-0000-0000-000000000001"),
            name: "bench".to_owned(),
            hash_key: "11".repeat(32),
            history_limit: 10,
            trust: None,
            ipam: Some(ipam),
            node: node(0),
        })))?;
        for number in 1..n_nodes {
            let node = node(number);
            cluster.state.nodes.insert(node.id.clone(), Arc::new(node));
        }
        cluster.send(Command::raise_level(level::NEWEST))?;
        cluster.scheduler.step(cluster.now(), Input::Leadership(true));
        Ok(cluster)
    }

    fn now(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(1_700_000_000_000 + self.now) }
    }

    fn send(&mut self, command: Command) -> Result<()> {
        let index = self.state.applied_index + 1;
        let envelope = Envelope {
            request_id: RequestId(index.into()),
            at: WallMs(self.now().wall.0),
            identity: Identity::new("local"),
            os_user: None,
            token: None,
            receipt: None,
            trace: None,
            command,
        };
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        for event in applied.events {
            if let Event::DeploymentChanged(name) = event {
                self.changed.insert(name);
            }
        }
        applied.result?;
        Ok(())
    }

    fn apply(&mut self, name: &str, service: &Value) -> Result<()> {
        let spec = spec(name, service)?;
        let pin = |reference: &str| ImagePin::registry(reference, format!("sha256:{reference}"));
        let images = spec.services.iter();
        let images = images.map(|(name, spec)| (name.clone(), pin(&spec.container.image)));
        self.send(Command::Apply(Box::new(ApplyDeployment {
            images: images.collect(),
            spec,
            documents: Documents::default(),
            discard_writes: false,
            restores: Vec::new(),
            expected_revision: None,
            origin: Origin::default(),
            privileged: BTreeMap::new(),
        })))
    }

    fn scale(&mut self, name: &str, replicas: usize) -> Result<()> {
        let services = BTreeMap::from([(ServiceName::new("s0"), u32::try_from(replicas)?)]);
        let deployment = DeploymentName::new(name);
        self.send(Command::Scale { deployment, services })
    }

    /// Runs the scheduler and the simulated nodes until both are idle.
    fn settle(&mut self) -> Result<()> {
        loop {
            let state = Arc::new(self.state.clone());
            let dirty = Dirty::Deployments(std::mem::take(&mut self.changed));
            let changed = Input::StateChanged { state, dirty };
            let clock = stopwatch();
            let mut effects = self.scheduler.step(self.now(), changed);
            if effects.is_empty() {
                self.now += 50;
                effects = self.scheduler.wake(self.now());
            }
            self.scheduler_time += clock();
            let is_idle = effects.is_empty();
            for Effect::Propose { op, command } in effects {
                self.send(command)?;
                let done = Input::Proposed { op, result: Ok(()) };
                self.scheduler.step(self.now(), done);
            }
            if !self.report_running()? && is_idle {
                // Skip ahead over the time for which new replicas are monitored.
                match self.scheduler.deadline() {
                    Some(deadline) => self.now = self.now.max(deadline.0),
                    None => return Ok(()),
                }
            }
        }
    }

    /// Reports all instances as running. Returns true if any was not running before.
    fn report_running(&mut self) -> Result<bool> {
        let mut reports: BTreeMap<NodeId, Vec<InstanceReport>> = BTreeMap::new();
        for instance in self.state.instances.values() {
            if instance.status.state != InstanceState::Running {
                let report = running(instance, WallMs(self.now().wall.0));
                reports.entry(instance.node.clone()).or_default().push(report);
            }
        }
        let has_reports = !reports.is_empty();
        for (node, instances) in reports {
            self.send(Command::Report { node, instances, volumes: Vec::new() })?;
        }
        Ok(has_reports)
    }
}

fn running(instance: &Instance, at: WallMs) -> InstanceReport {
    InstanceReport {
        id: instance.id.clone(),
        state: InstanceState::Running,
        fault: None,
        container_id: None,
        addresses: BTreeMap::new(),
        restarts: 0,
        exit_code: None,
        in_place_done: 0,
        at,
        started_at: None,
        last_health_at: None,
        leased: false,
        listening: Vec::new(),
        has_anonymous_volumes: false,
        memory_killed_at: None,
    }
}

/// Compiles a deployment with [`SERVICES`] copies of a service.
fn spec(name: &str, service: &Value) -> Result<DeploymentSpec> {
    let services = (0..SERVICES).map(|number| (format!("s{number}"), service.clone()));
    let services: serde_json::Map<_, _> = services.collect();
    // JSON is YAML.
    let text = json!({"name": name, "services": services}).to_string();
    let file = "compose.yaml";
    let document = parse_document(&text, file).map_err(|error| anyhow::anyhow!("{error:?}"))?;
    let outcome = jaco_manifest::compile(&jaco_manifest::Input::new(&document, vec![file.into()]));
    outcome.spec.with_context(|| format!("{:?}", outcome.problems))
}

/// Returns a node with 16 cores and 64 GiB.
fn node(number: usize) -> Node {
    Node {
        status: NodeStatus::Ready,
        voter: number < 5,
        facts: NodeFacts {
            version: "v9.9.9".to_owned(),
            platform: Platform { os: "linux".to_owned(), arch: "amd64".to_owned() },
            capacity: Capacity { cpu_milli: 16_000, memory: 64 << 30, generic: BTreeMap::new() },
            ..NodeFacts::default()
        },
        ..Node::new(
            NodeId::new(format!("{:032x}", number + 1)),
            NodeName::new(format!("node-{number}")),
            number as u64 + 1,
        )
    }
}
