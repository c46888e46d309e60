//! Measures availability during a change, with a polling client and a count of ready containers.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_lab::{Engine, until_true};
use serde_json::{Value, json};

use crate::cluster::node::Node;
use crate::deploy::container::Container;
use crate::deploy::stack::probe;
use crate::pause::pause;
use crate::repeat_during;

/// Timeout for the client to collect responses.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The service `client` of a stack, which requests another service by name many times per second.
///
/// A foreign container would not do: Docker's resolver lists a replica until its process has exited.
#[derive(Debug)]
pub struct Client<'a> {
    node: &'a Node,
    container: String,
}

impl<'a> Client<'a> {
    /// Returns the definition of a client of `service`, with 50 requests per second.
    #[must_use]
    pub fn service(service: &str) -> Value {
        let peer = format!("http://{service}:8080/");
        let environment = json!({ "PROBE_PEER": peer, "PROBE_EVERY_MS": "20" });
        probe(json!({ "command": ["worker"], "environment": environment }))
    }

    /// Finds the running client of a deployment.
    pub fn of(node: &'a Node, deployment: &str) -> Result<Client<'a>> {
        Ok(Client { node, container: node.container(deployment, "client")?.id })
    }

    /// Waits until the client has more than the given number of successes.
    pub fn wait_for_more_than(&self, responses: usize) -> Result<()> {
        until_true("answers to the client", TIMEOUT, || Ok(self.counted()?.0 > responses))
    }

    /// Returns the number of successes, and the log line of each failure after the first success.
    pub fn counted(&self) -> Result<(usize, Vec<String>)> {
        let log = self.node.host().docker_output(&["logs", &self.container])?;
        let is_success = |line: &&str| line.ends_with(" peer 200");
        let ticks = log.lines().filter(|line| line.starts_with("tick "));
        let (good, bad): (Vec<&str>, Vec<&str>) =
            ticks.skip_while(|line| !is_success(line)).partition(is_success);
        Ok((good.len(), bad.into_iter().map(str::to_owned).collect()))
    }
}

/// Extremes of a service's container count over a period.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaWatch {
    /// The lowest number of ready containers.
    pub lowest: usize,
    /// The highest number of running containers, ready or not.
    pub highest: usize,
    pub polls: usize,
}

impl ReplicaWatch {
    /// Polls the engines for a service's containers while `work` runs.
    ///
    /// A container counts as ready if it was ready in this poll or the previous one, because a
    /// replica may move between two engines while they are queried in turn.
    pub fn during<T>(
        engines: &[Engine],
        deployment: &str,
        service: &str,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(ReplicaWatch, T)> {
        let mut watch = ReplicaWatch { lowest: usize::MAX, highest: 0, polls: 0 };
        let mut before = BTreeSet::new();
        let poll = || {
            let mut all = Vec::new();
            for engine in engines {
                all.extend(Container::of_deployment(engine, deployment)?);
            }
            all.retain(|container| container.service == service);
            let ready = all.iter().filter(|one| one.is_ready()).map(|one| one.id.clone());
            let ready: BTreeSet<String> = ready.collect();
            if engines.len() == 1 {
                before.clear();
            }
            watch.lowest = watch.lowest.min(ready.union(&before).count());
            let running = all.iter().filter(|container| container.state == "running").count();
            watch.highest = watch.highest.max(running);
            watch.polls += 1;
            before = ready;
            pause(POLL_INTERVAL);
            Ok(())
        };
        let worked = repeat_during(poll, work)?;
        ensure!(watch.polls > 0, "the watch never polled");
        Ok((watch, worked))
    }
}
