//! The time to start, scale and update a service, beside Docker Swarm. Both have their defaults, but
//! Swarm updates start-first and has an overlay network with DNS round robin, as JACO does.

use std::time::Duration;

use anyhow::Result;
use jaco_lab::Host;
use jaco_lab::site::PROBE_IMAGE;
use serde_json::json;

use super::Bench;
use super::hosts::{count, wait};
use super::jaco::Jaco;
use super::members::beside_swarm;
use super::swarm::{Swarm, probe_image};
use crate::measure::{rest, stopwatch};
use crate::{Goal, Sink};

/// Each change: its name, the replicas and the version after it.
const CHANGES: [(&str, usize, &str); 5] = [
    ("3 replicas", 3, "1"),
    ("from 3 to 30 replicas", 30, "1"),
    ("rolling update of 30 replicas", 30, "2"),
    ("from 30 to 60 replicas", 60, "2"),
    ("from 60 to 0 replicas", 0, "2"),
];

/// Longer than the `monitor` window of both.
const BETWEEN: Duration = Duration::from_secs(7);

pub(super) fn measure(bench: &Bench, sink: &mut Sink) -> Result<()> {
    let hosts = bench.hosts(3)?;
    let theirs = of_swarm(hosts)?;
    let ours = bench
        .jaco
        .as_deref()
        .map(|binary| of_jaco(&Jaco::start(binary, hosts)?, hosts))
        .transpose()?;
    for (index, (name, ..)) in CHANGES.into_iter().enumerate() {
        let ours = ours.as_ref().map(|times| times[index]);
        sink.put(&beside_swarm(name.to_owned(), ours, theirs[index], Goal::MostOfPeer(0.8)))?;
    }
    Ok(())
}

fn of_jaco(jaco: &Jaco, hosts: &[Host]) -> Result<Vec<f64>> {
    time_changes(hosts, |replicas, version| {
        let (deploy, labels) = (json!({ "replicas": replicas }), json!({ "version": version }));
        let web = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "deploy": deploy, "labels": labels });
        jaco.apply("rollouts", json!({ "web": web }), false)
    })
}

fn of_swarm(hosts: &[Host]) -> Result<Vec<f64>> {
    let _swarm = Swarm::start(hosts)?;
    let (engine, image) = (hosts[0].engine(), probe_image(&hosts[0])?);
    let network =
        engine.post("/networks/create", &json!({ "Name": "web", "Driver": "overlay" }))?;
    time_changes(hosts, |replicas, version| {
        let service = json!({
            "Name": "web",
            "TaskTemplate": {
                "ContainerSpec": { "Image": image, "Labels": { "version": version } },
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

/// Seconds from each change until the engines run as many containers of its version.
fn time_changes(hosts: &[Host], apply: impl Fn(usize, &str) -> Result<()>) -> Result<Vec<f64>> {
    let time = |(name, replicas, version): (&str, usize, &str)| {
        rest(BETWEEN);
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
