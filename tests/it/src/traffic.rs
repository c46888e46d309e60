//! Open-loop load on a service by each way that leads to it.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::stack::probe;

/// The route's domain and the published port.
const DOMAIN: &str = "shop.test";
const PORT: u16 = 8000;

/// The deployment `shop`: `web` without a health check behind a route and a published port, and a
/// `client` on each node. `web` exits at once on SIGTERM.
#[must_use]
pub fn served_stack(replicas: usize) -> Value {
    let web = probe(json!({
        "healthcheck": null,
        "ports": [format!("{PORT}:8080")],
        "deploy": { "replicas": replicas },
        "x-jaco": { "routes": [{ "domain": DOMAIN, "port": 8080, "tls": "off" }] },
    }));
    let client = probe(json!({ "healthcheck": null, "deploy": { "mode": "global" } }));
    json!({ "services": { "web": web, "client": client } })
}

/// Runs `work` while one node asks `web` of [`served_stack`] 40 times a second by each way: the
/// route, the published port, and its name from a container.
///
/// # Errors
/// Those of `work`, or when a request fails.
pub fn without_a_gap(
    c: &mut Cluster,
    from: usize,
    what: &str,
    work: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let (host, client) = (c.node(from).host(), c.node(from).container("shop", "client")?);
    let start = |mut probe: Command, url: String| {
        probe.args(["client", "load", "fresh", "4", "40", "200", &url, DOMAIN]);
        probe.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map(|load| (url, load))
    };
    let loads = [
        start(host.command(c.probe()), "http://127.0.0.1/".to_owned())?,
        start(host.command(c.probe()), format!("http://127.0.0.1:{PORT}/"))?,
        start(host.docker(["exec", "-i", &client.id, "/probe"]), "http://web:8080/".to_owned())?,
    ];
    let worked = work(c);
    let tallies = loads.map(|(url, mut load)| {
        load.stdin.take().context("no stdin")?.write_all(b"stop\n")?;
        let output = load.wait_with_output()?;
        let tally = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success() && !tally.starts_with("good 0 "), "{url}: {tally}");
        Ok(())
    });
    worked.and(tallies.into_iter().collect()).with_context(|| format!("during {what}"))
}
