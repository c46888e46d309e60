//! Knot on a host of the lab, with a zone whose addresses a cluster may change by RFC 2136.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{Host, Program, Server, output, until_every};
use serde_json::{Value, json};

use super::TIMEOUT;
use crate::Cluster;

/// The hosts of a lab cannot reach port 53 of another.
const PORT: u16 = 5353;

/// A TSIG key of 32 bytes.
const KEY: &str = "YSBrZXkgZm9yIHRoZSB6b25lIG9mIG9uZSBsYWIuLi4=";

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The server of the zone `shop.test`, in which `mail.shop.test` has a foreign address.
#[derive(Debug)]
pub struct NameServer {
    host: Host,
    _server: Server,
}

impl NameServer {
    pub const FOREIGN_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 25);

    pub fn start(host: &Host) -> Result<NameServer> {
        let directory = host.data_dir().display();
        let address = host.address();
        let foreign = NameServer::FOREIGN_ADDRESS;
        let zone = format!(
            "$TTL 60\n@ SOA ns admin 1 3600 600 86400 5\n@ NS ns\nns A {address}\nmail A {foreign}\n"
        );
        fs::write(host.data_dir().join("zone"), zone)?;
        fs::write(host.data_dir().join("zone.key"), KEY)?;
        let config = format!(
            "server:\n  listen: {address}@{PORT}\n  rundir: {}\n\
             database:\n  storage: {directory}\n\
             key:\n  - id: jaco\n    algorithm: hmac-sha256\n    secret: {KEY}\n\
             acl:\n  - id: jaco\n    key: jaco\n    action: update\n\
             zone:\n  - domain: shop.test\n    file: {directory}/zone\n    acl: jaco\n",
            host.run_dir().display()
        );
        let server = Server::start(host, &Program::knotd()?, &["--config"], &config, PORT)?;
        Ok(NameServer { host: host.clone(), _server: server })
    }

    /// Gives each daemon this provider, and its host's address as the public one.
    pub fn configure(&self, c: &mut Cluster) -> Result<()> {
        let addresses = Vec::from_iter(c.lab().hosts().iter().map(Host::address));
        c.configure(|node| {
            json!({ "acme_dns": { "zone": self.provider() }, "entry": { "public": [addresses[node]] } })
        })
    }

    /// Returns the value of a provider in `acme_dns`.
    pub fn provider(&self) -> Value {
        json!({
            "type": "rfc2136",
            "server": format!("{}:{PORT}", self.host.address()),
            "key_name": "jaco",
            "key_file": self.host.data_dir().join("zone.key"),
        })
    }

    /// Returns the A records of a name.
    pub fn addresses(&self, name: &str) -> Result<BTreeSet<Ipv4Addr>> {
        let mut dig = self.host.command("dig");
        dig.args([format!("@{}", self.host.address()), format!("-p{PORT}")]);
        let answer = output(dig.args(["+short", name, "A"]))?;
        Ok(answer.lines().map(str::parse).collect::<Result<_, _>>()?)
    }

    /// Waits until a name has exactly the addresses of these nodes.
    pub fn await_nodes(&self, name: &str, c: &Cluster, nodes: &[usize]) -> Result<()> {
        let wanted = BTreeSet::from_iter(nodes.iter().map(|node| c.node(*node).host().address()));
        until_every(&format!("the records {wanted:?}"), TIMEOUT, POLL_INTERVAL, || {
            Ok((self.addresses(name)? == wanted).then_some(()))
        })
        .with_context(|| format!("{name} has {:?}", self.addresses(name)))
    }
}
