//! Small specs and commands to build states from.

use jaco_fixtures as fixtures;
use jaco_model::command::{Command, Step};
use jaco_model::entity::{Capacity, Ipam, Node, Platform};
use jaco_model::spec::{
    Failover, Healthcheck, HealthcheckTest, Hook, JobSpec, Mount, MountKind, NetworkMode,
    NetworkSpec, Probe, ProbeCheck, ProbeSpec, RestartCondition, ServiceSpec, StandbySpec,
    VolumeSpec,
};
use jaco_model::{
    DeploymentName, Generation, Millis, NodeId, ReplicaId, Revision, ServiceName, WallMs, name,
};
use jaco_runtime_core::EngineFacts;
use std::collections::BTreeMap;

pub(crate) use jaco_fixtures::{START, schedule};

/// The cluster of all tests.
pub(crate) const CLUSTER: &str = "c1";
/// The node of all tests.
pub(crate) const NODE: &str = "n1";
/// The deployment of all tests.
pub(crate) const DEPLOYMENT: &str = "shop";

pub(crate) fn init() -> Command {
    let node = Node { joined_at: WallMs(START), ..fixtures::node(NODE, "alpha", 1) };
    fixtures::init(CLUSTER, node, Some(Ipam::default()))
}

pub(crate) fn engine_facts() -> EngineFacts {
    EngineFacts {
        version: "20.10.24".to_owned(),
        api: "1.41".to_owned(),
        platform: Platform { os: "linux".to_owned(), arch: "amd64".to_owned() },
        capacity: Capacity { cpu_milli: 2_000, memory: 1 << 32, generic: BTreeMap::new() },
        volume_drivers: vec!["local".to_owned()],
        runtimes: vec!["runc".to_owned()],
        ..EngineFacts::default()
    }
}

/// Parses a service from `name key=value key…`.
pub(crate) fn service(words: &str) -> ServiceSpec {
    let mut words = words.split_whitespace();
    let mut spec = fixtures::service(words.next().expect("a service has a name"), &["_default"]);
    spec.container.stop_grace_period = Millis::secs(10);
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        adjust(&mut spec, key, value);
    }
    spec
}

fn adjust(spec: &mut ServiceSpec, key: &str, value: &str) {
    let seconds = || Millis::secs(value.parse().expect("seconds"));
    match key {
        "env" => _ = spec.container.environment.insert("A".to_owned(), value.to_owned()),
        "image" => value.clone_into(&mut spec.container.image),
        "calls" => _ = spec.container.environment.insert("HOST".to_owned(), value.to_owned()),
        "job" => spec.job = Some(JobSpec::default()),
        "memory" => spec.container.resources.memory = value.parse().ok().map(|mib: i64| mib << 20),
        "standby" => {
            let failover = match value {
                "auto" => Failover::Auto,
                "sync" => Failover::Sync,
                _ => Failover::Manual,
            };
            spec.standby = Some(StandbySpec::new(failover));
        }
        "singleton" => spec.singleton = true,
        "partition" => spec.partition_grace = Some(seconds()),
        "health" => spec.container.healthcheck = Some(healthcheck()),
        "probe" => {
            let probe = Some(probe());
            spec.probe = Some(ProbeSpec { readiness: probe.clone(), liveness: probe });
        }
        "readiness" => {
            spec.probe = Some(ProbeSpec { readiness: Some(probe()), liveness: None });
        }
        "restart" => {
            spec.restart.condition = match value {
                "no" => RestartCondition::None,
                "on-failure" => RestartCondition::OnFailure,
                "unset" => RestartCondition::UnlessCompleted,
                _ => RestartCondition::Any,
            }
        }
        "attempts" => spec.restart.max_attempts = Some(value.parse().expect("a number")),
        "grace" => spec.container.stop_grace_period = seconds(),
        "limit" => spec.start_limit = seconds(),
        "post_start" => spec.container.post_start.push(hook(value)),
        "pre_stop" => spec.container.pre_stop.push(hook(value)),
        "volume" => spec.container.mounts.push(Mount {
            kind: MountKind::Volume { volume: value.to_owned(), no_copy: false, subpath: None },
            target: "/data".to_owned(),
            read_only: false,
        }),
        "folder" => spec.container.mounts.push(fixtures::bind(value)),
        "anonymous" => spec.container.mounts.push(Mount {
            kind: MountKind::Anonymous,
            target: "/data".to_owned(),
            read_only: false,
        }),
        "published" => spec.ports.push(fixtures::port(8_080, value.parse().ok())),
        "drain" => spec.drain_timeout = seconds(),
        "dns" => spec.container.dns.push(value.to_owned()),
        "resolv" => spec.container.mounts.push(Mount {
            kind: MountKind::Anonymous,
            target: "/etc/resolv.conf".to_owned(),
            read_only: true,
        }),
        "offline" => {
            spec.container.network_mode = NetworkMode::None;
            spec.container.networks.clear();
        }
        "shares" => {
            spec.container.network_mode = NetworkMode::Service(ServiceName::from(value));
            spec.container.networks.clear();
        }
        other => panic!("unknown word {other}"),
    }
}

fn healthcheck() -> Healthcheck {
    Healthcheck {
        test: HealthcheckTest::Shell("true".to_owned()),
        interval: Some(Millis::secs(5)),
        timeout: None,
        retries: Some(3),
        start_period: None,
        start_interval: None,
    }
}

fn probe() -> Probe {
    Probe {
        check: ProbeCheck::Tcp { port: 80 },
        interval: Millis::secs(5),
        start_interval: Millis::secs(1),
        timeout: Millis::secs(2),
        failure_threshold: 3,
        success_threshold: 1,
        start_period: Millis(0),
    }
}

fn hook(command: &str) -> Hook {
    Hook {
        command: vec![command.to_owned()],
        user: None,
        privileged: false,
        working_dir: None,
        environment: BTreeMap::new(),
    }
}

/// Applies the services as the whole deployment.
pub(crate) fn apply(services: &[ServiceSpec]) -> Command {
    let keys = services.iter().flat_map(|service| &service.container.mounts);
    let volumes = keys.filter_map(|mount| match &mount.kind {
        MountKind::Volume { volume, .. } => Some((
            volume.clone(),
            VolumeSpec {
                name: name::volume_name(&DeploymentName::from(DEPLOYMENT), volume),
                driver: "local".to_owned(),
                ..VolumeSpec::default()
            },
        )),
        _ => None,
    });
    let mut request = fixtures::apply_request(fixtures::deployment(DEPLOYMENT, services));
    request.spec.networks.insert("_default".to_owned(), NetworkSpec::default());
    request.spec.volumes = volumes.collect();
    request.documents.compose = format!("{services:?}");
    request.images = fixtures::pins(&request.spec, |service| service.name.as_str());
    // No node of these tests takes backups.
    request.no_backup = true;
    Command::Apply(Box::new(request))
}

/// Adds a slot.
pub(crate) fn add(service: &str, index: u32) -> Step {
    fixtures::add_replica(DEPLOYMENT, service, index)
}

/// Places a generation of a slot on the test node.
pub(crate) fn place(replica: &ReplicaId, generation: Generation, revision: Revision) -> Step {
    Step::Place { replica: replica.clone(), generation, node: NodeId::from(NODE), revision }
}
