//! The ingress demo: one HTTPS route, requested through every node.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use jaco_lab::site::{Member, Site, output};
use jaco_lab::until_every;

use crate::workspace::example;

/// The domain of the example.
const DOMAIN: &str = "door.example.com";

/// The deployment of the example.
const DEPLOYMENT: &str = "door";

/// Timeout for a node to serve the certificate.
const LIMIT: Duration = Duration::from_secs(120);

/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(200);

/// Applies the example, waits for its certificate, and sends a request through every node.
pub(super) fn run_demo(site: &Site) -> Result<()> {
    println!("\n==> ingress: a domain with a certificate from an ACME CA (Pebble)");
    let ca = site.acme_ca()?;
    let addresses: Vec<_> = site.members().iter().map(Member::address).collect();
    ca.names().resolve(DOMAIN, &addresses)?;
    let path = example(DEPLOYMENT)?;
    site.member(0).show(&["apply", &path])?;

    let root = ca.server_root().with_file_name("issuing.crt");
    fs::write(&root, ca.issuing_root()?)?;
    for member in site.members() {
        let to = format!("{DOMAIN}:443:{}", member.address());
        let url = format!("https://{DOMAIN}/env?name=GREETING");
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--max-time", "10", "--resolve", &to]);
        curl.arg("--cacert").arg(&root).arg(&url);
        let page = until_every("an HTTPS response", LIMIT, PAUSE, || Ok(output(&mut curl).ok()))?;
        println!("{url} through {} ({}): {}", member.name(), member.address(), page.trim());
    }
    site.member(1).show(&["get", "route", DOMAIN])?;
    site.member(0).show(&["delete", DEPLOYMENT, "--yes"])
}
