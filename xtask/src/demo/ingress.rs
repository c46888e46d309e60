//! The ingress demo: one HTTPS route, requested through every node.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use jaco_it::Cluster;
use jaco_lab::{Pebble, output, until_every};

use crate::workspace::example;

use super::show;

/// The domain of the example.
const DOMAIN: &str = "door.example.com";

/// The deployment of the example.
const DEPLOYMENT: &str = "door";

/// Timeout for a node to serve the certificate.
const LIMIT: Duration = Duration::from_mins(2);

/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(200);

/// Applies the example, waits for its certificate, and sends a request through every node.
pub(super) fn run_demo(c: &Cluster, ca: &Pebble) -> Result<()> {
    println!("\n==> ingress: a domain with a certificate from an ACME CA (Pebble)");
    let addresses: Vec<_> = c.nodes().iter().map(|node| node.host().address()).collect();
    ca.names().resolve(DOMAIN, &addresses)?;
    let path = example(DEPLOYMENT)?;
    show(c.node(0), &["apply", &path])?;

    let root = ca.server_root().with_file_name("issuing.crt");
    fs::write(&root, ca.issuing_root()?)?;
    for member in c.nodes() {
        let to = format!("{DOMAIN}:443:{}", member.host().address());
        let url = format!("https://{DOMAIN}/env?name=GREETING");
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--max-time", "10", "--resolve", &to]);
        curl.arg("--cacert").arg(&root).arg(&url);
        let page = until_every("an HTTPS response", LIMIT, PAUSE, || Ok(output(&mut curl).ok()))?;
        println!("{url} through {} ({}): {}", member.name(), member.host().address(), page.trim());
    }
    show(c.node(1), &["get", "route", DOMAIN])?;
    show(c.node(0), &["delete", DEPLOYMENT, "--yes"])
}
