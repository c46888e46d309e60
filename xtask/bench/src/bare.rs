//! Starts containers directly on the engines, which is the limit for any orchestrator.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use jaco_it::IMAGE;
use jaco_lab::Host;
use serde_json::{Value, json};

use crate::measure::stopwatch;
use crate::raft::host_loss::{count, wait};

/// The name of the network and of the label that the containers have.
const NAME: &str = "bare";

/// A bridge network on each host. Dropping it removes the networks and their containers.
#[derive(Debug)]
pub(crate) struct Bare<'a> {
    hosts: &'a [Host],
}

impl Bare<'_> {
    pub(crate) fn new(hosts: &[Host]) -> Result<Bare<'_>> {
        for host in hosts {
            host.engine().post("/networks/create", &json!({ "Name": NAME }))?;
        }
        Ok(Bare { hosts })
    }

    /// Starts the replicas of `web` with these numbers all at once, spread over the hosts. Returns
    /// the time until the engines list them and all earlier ones as running.
    pub(crate) fn start_replicas(&self, numbers: Range<usize>) -> Result<Duration> {
        let (total, since) = (numbers.end, stopwatch());
        let running_on = |host: &Host| {
            Ok(count(&host.engine().get("/containers/json")?, |one| one["Labels"][NAME] == "web"))
        };
        thread::scope(|scope| {
            let start = |number| scope.spawn(move || self.start(number, "web", json!({})));
            let starts: Vec<_> = numbers.map(start).collect();
            let waited = wait("containers on the bare engines", || {
                Ok(self.hosts.iter().map(running_on).sum::<Result<usize>>()? == total)
            });
            let took = since();
            for start in starts {
                start.join().map_err(|_| anyhow!("a start panicked"))??;
            }
            waited.map(|()| took)
        })
    }

    /// Starts one container of a service, with the settings in `config`.
    pub(crate) fn start(&self, number: usize, service: &str, mut config: Value) -> Result<()> {
        config["Image"] = json!(IMAGE);
        config["Labels"] = json!({ NAME: service });
        config["HostConfig"] = json!({ "NetworkMode": NAME });
        config["NetworkingConfig"] =
            json!({ "EndpointsConfig": { NAME: { "Aliases": [service] } } });
        let engine = self.hosts[number % self.hosts.len()].engine();
        let name = format!("{NAME}-{service}-{number}");
        engine.post(&format!("/containers/create?name={name}"), &config)?;
        engine.post(&format!("/containers/{name}/start"), &Value::Null).map(drop)
    }
}

impl Drop for Bare<'_> {
    fn drop(&mut self) {
        // Errors are ignored because the lab's teardown removes what is left.
        for engine in self.hosts.iter().map(Host::engine) {
            let all = engine.containers().unwrap_or_default();
            let own = all.iter().filter(|one| one["Labels"][NAME].is_string());
            own.filter_map(|one| one["Id"].as_str()).for_each(|id| drop(engine.remove(id)));
            drop(engine.delete(&format!("/networks/{NAME}")));
        }
    }
}
