//! The time to start, scale and update a service, compared with Docker Swarm and bare engines.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_it::IMAGE;
use jaco_lab::Host;
use serde_json::json;

use crate::bare::Bare;
use crate::measure::{sleep, stopwatch};
use crate::raft::host_loss::{count, wait};
use crate::raft::jaco::Jaco;
use crate::raft::swarm::{Swarm, probe_image, swarm_comparison};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Each change is timed once on three nodes, until the engines run \
    the desired number of containers of the new version. Both use their defaults, except that \
    Swarm updates start-first and uses an overlay network with DNS round robin, to match JACO. \
    The bare engines get all new containers at once through their API, on a bridge network. They \
    are the limit for any orchestrator.";

const TO_THIRTY: &str = "from 3 to 30 replicas";

/// The name of each change, with the resulting replica count and version.
const CHANGES: [(&str, usize, &str); 7] = [
    ("3 replicas", 3, "1"),
    (TO_THIRTY, 30, "1"),
    ("rolling update of 30 replicas", 30, "2"),
    ("from 30 to 60 replicas", 60, "2"),
    ("from 60 to 0 replicas", 0, "2"),
    ("from 0 to 3 replicas", 3, "2"),
    ("rolling update of 3 replicas with a health check of 30 s", 3, CHECKED),
];

/// The changes that are also timed on the bare engines, with the numbers of their new replicas.
const STARTS: [(usize, Range<usize>); 2] = [(1, 3..30), (3, 30..60)];

/// The environment of a second service, which calls `web` by name ten times a second.
const CALLER: [&str; 2] = ["PROBE_PEER=http://web:8080/", "PROBE_EVERY_MS=100"];

/// The version that has a health check, at Docker's default interval.
const CHECKED: &str = "checked";

fn check_of(version: &str) -> &'static [&'static str] {
    if version == CHECKED {
        &["CMD", "/probe", "check", "http://127.0.0.1:8080/health"]
    } else {
        &["NONE"]
    }
}

/// Longer than the `monitor` window of both orchestrators.
const BETWEEN: Duration = Duration::from_secs(7);

pub(super) fn measure(jaco: &Path, hosts: &[Host], reporter: &mut Reporter) -> Result<()> {
    let theirs = measure_swarm(hosts)?;
    let bare = measure_bare(hosts)?;
    let ours = measure_jaco(&Jaco::start(jaco, hosts)?, hosts)?;
    for (index, (name, ..)) in CHANGES.into_iter().enumerate() {
        let ours = Some(ours[index]);
        let ratio_max = if name == TO_THIRTY { 0.9 } else { 0.8 };
        reporter.record(&swarm_comparison(
            name.to_owned(),
            ours,
            theirs[index],
            Goal::RatioAtMost(ratio_max),
        ))?;
    }
    for ((index, _), bare) in STARTS.into_iter().zip(bare) {
        let name = format!("{}, against the limit", CHANGES[index].0);
        let figure = Figure::new(name, ours[index], "s", Goal::RatioAtMost(1.05));
        reporter.record(&Figure { peer: Some(("bare engines", bare)), ..figure })?;
    }
    Ok(())
}

fn measure_bare(hosts: &[Host]) -> Result<Vec<f64>> {
    let bare = Bare::new(hosts)?;
    bare.start(0, "caller", json!({ "Cmd": ["worker"], "Env": CALLER }))?;
    bare.start_replicas(0..3)?;
    let time = |(_, numbers)| {
        sleep(BETWEEN);
        Ok(bare.start_replicas(numbers)?.as_secs_f64())
    };
    STARTS.into_iter().map(time).collect()
}

fn measure_jaco(jaco: &Jaco, hosts: &[Host]) -> Result<Vec<f64>> {
    time_changes(hosts, |replicas, version| {
        let (deploy, labels) = (json!({ "replicas": replicas }), json!({ "version": version }));
        let web = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "deploy": deploy,
            "labels": labels,
            "healthcheck": { "test": check_of(version) },
        });
        let caller = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "command": ["worker"],
            "environment": CALLER,
        });
        jaco.apply("rollouts", json!({ "web": web, "caller": caller }), false)
    })
}

fn measure_swarm(hosts: &[Host]) -> Result<Vec<f64>> {
    let _swarm = Swarm::start(hosts)?;
    let (engine, image) = (hosts[0].engine(), probe_image(&hosts[0])?);
    let network =
        engine.post("/networks/create", &json!({ "Name": "web", "Driver": "overlay" }))?;
    let caller = json!({
        "ContainerSpec": { "Image": image, "Args": ["worker"], "Env": CALLER },
        "Networks": [{ "Target": network["Id"] }],
    });
    let caller =
        json!({ "Name": "caller", "TaskTemplate": caller, "EndpointSpec": { "Mode": "dnsrr" } });
    engine.post("/services/create", &caller)?;
    time_changes(hosts, |replicas, version| {
        let service = json!({
            "Name": "web",
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": image,
                    "Labels": { "version": version },
                    "Healthcheck": { "Test": check_of(version) },
                },
                "Networks": [{ "Target": network["Id"] }],
            },
            "Mode": { "Replicated": { "Replicas": replicas } },
            "UpdateConfig": { "Parallelism": 1, "Order": "start-first" },
            "EndpointSpec": { "Mode": "dnsrr" },
        });
        let path = match engine.get("/services/web") {
            Ok(known) => format!("/services/web/update?version={}", known["Version"]["Index"]),
            Err(_) => "/services/create".to_owned(),
        };
        engine.post(&path, &service).map(drop)
    })
}

/// Returns the seconds from each change until the desired containers run.
fn time_changes(hosts: &[Host], apply: impl Fn(usize, &str) -> Result<()>) -> Result<Vec<f64>> {
    // Start the caller before the first measured change.
    apply(0, "1")?;
    let time = |(name, replicas, version): (&str, usize, &str)| {
        sleep(BETWEEN);
        let since = stopwatch();
        apply(replicas, version)?;
        let on = |host: &Host| {
            Ok(count(&host.engine().get("/containers/json")?, |one| {
                one["Labels"]["version"] == version
            }))
        };
        wait(name, || Ok(hosts.iter().map(on).sum::<Result<usize>>()? == replicas))?;
        Ok(since().as_secs_f64())
    };
    CHANGES.into_iter().map(time).collect()
}
