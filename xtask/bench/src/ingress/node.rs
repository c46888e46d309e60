//! A testbed on a lab host, whose JACO proxy is that of a `jaco` binary.
//!
//! The daemon runs one replica. The upstream servers enter the network namespace of that replica,
//! so every proxy reaches them over the same bridge and through the same firewall.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_it::IMAGE;
use jaco_lab::Host;
use serde_json::{Value, json};

use super::proxies::{NAME, SERVICE};
use super::testbed::{MEASURED_CPU, Node, Testbed, prepare};
use crate::netns::Netns;
use crate::on_lab;
use crate::raft::jaco::Jaco;

/// Runs `measure` on a new single-node cluster. Builds a release binary if `jaco` is `None`.
pub(super) fn on_node(
    jaco: Option<PathBuf>,
    measure: impl FnOnce(&Testbed) -> Result<()>,
) -> Result<()> {
    on_lab("bench-ingress", jaco, 1, |binary, hosts| {
        let (directory, host) = (prepare()?, hosts.first().context("no host")?);
        let netns = Netns::of_process(host.engine_pid()?.into())?;
        // A daemon on one CPU starts one proxy thread.
        netns.pin(MEASURED_CPU)?;
        let (binary, hosts) = (binary.to_owned(), hosts.to_vec());
        let cluster = netns.run(move || Jaco::start(&binary, &hosts))?;
        cluster.apply_compose("bench", compose(&directory), true)?;
        let proxy = host.proxies().pop().context("no proxy")?;
        measure(&Testbed::start(netns, inspect(host, proxy)?, directory)?)
    })
}

fn compose(directory: &Path) -> Value {
    // The route's port opens only after the apply, which a server on another port would fail.
    let web = json!({
        "image": IMAGE,
        "pull_policy": "never",
        "environment": { "PROBE_HTTP_ADDRESS": "127.0.0.1" },
        "x-jaco": { "start_limit": "10s" },
    });
    json!({
        "services": { "web": web },
        "secrets": { "certificate": { "file": directory.join("both.pem") } },
        "x-jaco": { "routes": [{
            "domain": NAME,
            "service": "web",
            "port": SERVICE,
            "tls": "certificate",
            "https_redirect": false,
        }] },
    })
}

/// Finds the namespace and the address of the only container.
fn inspect(host: &Host, proxy: u32) -> Result<Node> {
    let containers = host.engine().get("/containers/json")?;
    let id = containers[0]["Id"].as_str().context("no replica")?;
    let container = host.engine().get(&format!("/containers/{id}/json"))?;
    let pid = container["State"]["Pid"].as_i64().context("the replica has no process")?;
    let networks = container["NetworkSettings"]["Networks"].as_object();
    let address = networks.and_then(|all| all.values().next()?["IPAddress"].as_str());
    let address = address.context("the replica has no address")?.parse()?;
    Ok(Node { proxy, replica: Netns::of_process(pid)?, address })
}
