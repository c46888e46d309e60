//! A cluster that leaves its hosts clean for the next measurement.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::{Cluster, IMAGE, Node};
use jaco_lab::{Host, output, until_true};
use serde_json::{Value, json};

use crate::measure::sleep;

/// Timeout for the log to stop growing.
const SETTLE_LIMIT: Duration = Duration::from_mins(5);

/// The log has settled after this time without an entry. Status reports are batched for a second.
const QUIET: Duration = Duration::from_secs(3);

/// The deployment that clients write to. The number and names of its services make a change about
/// 200 bytes long.
const TARGET: &str = "target";
const SERVICES: usize = 6;

/// A running cluster. Dropping it stops the daemons and deletes their state.
#[derive(Debug)]
pub(crate) struct Jaco {
    pub(crate) cluster: Cluster,
}

impl Jaco {
    /// Initialises a cluster on the first host and joins the others.
    pub(crate) fn start(binary: &Path, hosts: &[Host]) -> Result<Jaco> {
        hosts.iter().try_for_each(reset_host)?;
        let jaco = Jaco { cluster: Cluster::on_hosts(binary, hosts)? };
        jaco.cluster.init_and_join("bench", hosts.len())?;
        jaco.cluster.ready()?;
        Ok(jaco)
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        self.cluster.node(index)
    }

    /// Runs `jaco` on the first host, and discards its output.
    pub(crate) fn run(&self, args: &[&str]) -> Result<()> {
        output(&mut self.node(0).command(args)).map(drop)
    }

    /// Process ids of the daemons.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.cluster.nodes().iter().filter_map(|node| node.process().pid()).collect()
    }

    /// Waits until the log stops growing.
    pub(crate) fn settle(&self) -> Result<()> {
        until_true("a log that settles", SETTLE_LIMIT, || {
            let before = self.node(0).raft_index()?;
            sleep(QUIET);
            Ok(self.node(0).raft_index()? == before)
        })
    }

    /// Applies the `services` section of a compose file, optionally waiting for the rollout.
    pub(crate) fn apply(&self, name: &str, services: Value, waits: bool) -> Result<()> {
        self.apply_compose(name, json!({ "services": services }), waits)
    }

    /// Like [`Jaco::apply`], but takes a whole compose file.
    pub(crate) fn apply_compose(&self, name: &str, mut compose: Value, waits: bool) -> Result<()> {
        let directory = self.node(0).host().data_dir().join(name);
        fs::create_dir_all(&directory)?;
        compose["name"] = json!(name);
        // JSON is YAML.
        fs::write(directory.join("compose.yaml"), compose.to_string())?;
        let path = directory.to_str().context("the lab's path is not UTF-8")?;
        let detach = if waits { &[][..] } else { &["--detach"] };
        self.node(0).ok(&[&["apply", path], detach].concat()).map(drop)
    }

    /// Applies the deployment that [`change`] is for.
    pub(super) fn apply_target(&self) -> Result<()> {
        let service = json!({ "image": IMAGE, "pull_policy": "never", "scale": 0 });
        let services = service_names().map(|name| (name, service.clone()));
        self.apply(TARGET, Value::Object(services.collect()), true)
    }
}

impl Drop for Jaco {
    fn drop(&mut self) {
        for index in 0..self.cluster.nodes().len() {
            let node = self.cluster.node_mut(index);
            // Errors are ignored because the lab's teardown removes any leftovers.
            let _ended = node.daemon().stop().and(node.host().kill_proxies());
            let _removed = reset_host(node.host());
        }
    }
}

fn service_names() -> impl Iterator<Item = String> {
    (1..=SERVICES).map(|number| format!("a-service-with-a-long-name-{number}"))
}

pub(super) fn path() -> String {
    format!("/v1/deployments/{TARGET}/scale")
}

/// Returns a request body that commits a log entry but causes no work on any node.
pub(super) fn change() -> String {
    let services: Value = service_names().map(|name| (name, json!(0))).collect();
    json!({ "services": services }).to_string()
}

/// Removes the containers, networks and daemon state of a host.
fn reset_host(host: &Host) -> Result<()> {
    // The next cluster allocates the same addresses.
    for id in output(&mut host.docker(["ps", "--all", "--quiet"]))?.lines() {
        output(&mut host.docker(["rm", "--force", id]))?;
    }
    output(&mut host.docker(["network", "prune", "--force"]))?;
    match fs::remove_dir_all(host.daemon_data_dir()) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_about_200_bytes() {
        let bytes = change().len();
        assert!((150..=250).contains(&bytes), "{bytes}");
    }
}
