//! Measures availability during a change, with a polling client and a count of ready containers.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::{Engine, until};

use crate::container::Container;
use crate::node::{IMAGE, Node};
use crate::pause::pause;
use crate::run::Run;

/// Timeout for the client to collect responses.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An unmanaged container that requests a service by name 50 times per second.
#[derive(Debug)]
pub struct Client<'a> {
    node: &'a Node,
    name: String,
}

impl<'a> Client<'a> {
    /// Starts the client on the deployment's default network.
    pub fn start(node: &'a Node, deployment: &str, service: &str) -> Result<Client<'a>> {
        let filter = format!("name=jaco_{deployment}_");
        let networks = docker(node, &["network", "ls", "--quiet", "--filter", &filter])?;
        let network = networks.lines().next().context("the stack has no network")?;
        let name = format!("client-{deployment}");
        let peer = format!("PROBE_PEER=http://{service}:8080/");
        let run = ["run", "--detach", "--name", &name, "--network", network];
        let env = ["--env", &peer, "--env", "PROBE_EVERY_MS=20", IMAGE, "worker"];
        docker(node, &[&run[..], &env[..]].concat())?;
        Ok(Client { node, name })
    }

    /// Removes the client. Returns the number of successes and the log line of each failure.
    pub fn stop(self) -> Result<(usize, Vec<String>)> {
        let counted = self.counted()?;
        docker(self.node, &["rm", "--force", &self.name])?;
        Ok(counted)
    }

    /// Waits until the client has more than the given number of successes. Docker publishes a name
    /// before its container is on the network, which can delay a connection by a second.
    pub fn wait_for_more_than(&self, responses: usize) -> Result<()> {
        until(
            "answers to the client",
            TIMEOUT,
            || Ok((self.counted()?.0 > responses).then_some(())),
        )
    }

    fn counted(&self) -> Result<(usize, Vec<String>)> {
        let log = docker(self.node, &["logs", &self.name])?;
        let (good, bad): (Vec<&str>, Vec<&str>) = log
            .lines()
            .filter(|line| line.starts_with("tick "))
            .partition(|line| line.ends_with(" peer 200"));
        Ok((good.len(), bad.into_iter().map(str::to_owned).collect()))
    }
}

fn docker(node: &Node, args: &[&str]) -> Result<String> {
    Ok(Run::of(&mut node.host().docker(args))?.exits(0)?.stdout)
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
        let done = AtomicBool::new(false);
        thread::scope(|scope| {
            let watcher = scope.spawn(|| ReplicaWatch::until(engines, deployment, service, &done));
            let worked = work();
            done.store(true, Ordering::Relaxed);
            let watch = watcher.join().map_err(|_| anyhow!("the watch panicked"))??;
            ensure!(watch.polls > 0, "the watch never polled");
            Ok((watch, worked?))
        })
    }

    fn until(
        engines: &[Engine],
        deployment: &str,
        service: &str,
        done: &AtomicBool,
    ) -> Result<ReplicaWatch> {
        let mut watch = ReplicaWatch { lowest: usize::MAX, highest: 0, polls: 0 };
        let mut before = BTreeSet::new();
        while !done.load(Ordering::Relaxed) {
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
        }
        Ok(watch)
    }
}
