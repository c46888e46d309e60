//! Sets a cluster's entry address, and finds its holder by the addresses that the hosts have.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, Lab, Visitor, until};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::node::Node;
use crate::pause::now;
use crate::stack::{Stack, probe};

/// Timeout for the entry to settle.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of a request that must not fail, also on a busy machine.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of answers in a row that shows that an address works.
const SOME_ANSWERS: usize = 20;

/// Returns the address that the tests use as `entry.address`.
#[must_use]
pub fn address(lab: &Lab) -> IpAddr {
    lab.spare_address(0).into()
}

/// Returns the project of `shop.test`. Each node answers from a replica of its own, so that a lost
/// node fails no request to another.
pub fn site() -> Result<Stack> {
    let lb = json!({ "prefer_local": true });
    let route = json!({ "domain": "shop.test", "port": 8080, "tls": "off", "lb": lb });
    let web = probe(json!({ "deploy": { "mode": "global" }, "x-jaco": { "routes": [route] } }));
    Stack::new("shop", json!({ "services": { "web": web } }))
}

/// Applies [`site`], and sets `entry.address`.
pub fn serve_at(node: &Node, address: IpAddr) -> Result<()> {
    node.ok(&["apply", &site()?.path()])?;
    node.ok(&["cluster", "set", &format!("entry.address={address}")]).map(drop)
}

/// Returns the indices of the hosts that have an address.
pub fn holders(lab: &Lab, address: IpAddr) -> Result<Vec<usize>> {
    let mut holders = Vec::new();
    for (index, host) in lab.hosts().iter().enumerate() {
        if host.has_address(address)? {
            holders.push(index);
        }
    }
    Ok(holders)
}

/// Waits until exactly one host has an address, and `is_wanted` accepts its index.
pub fn await_holder(
    lab: &Lab,
    address: IpAddr,
    is_wanted: impl Fn(usize) -> bool,
) -> Result<usize> {
    until(&format!("the holder of {address}"), TIMEOUT, || match holders(lab, address)?[..] {
        [holder] if is_wanted(holder) => Ok(Some(holder)),
        _ => Ok(None),
    })
    .with_context(|| format!("the hosts {:?} have it", holders(lab, address)))
}

/// Moves the address to a node, and then allows all nodes again.
pub fn move_to(c: &Cluster, address: IpAddr, holder: usize) -> Result<()> {
    let node = c.node(holder);
    node.ok(&["cluster", "set", &format!("entry.nodes={}", node.name())])?;
    await_holder(c.lab(), address, |found| found == holder)?;
    node.ok(&["cluster", "set", "entry.nodes-"]).map(drop)
}

/// Starts a visitor on `client`, and waits until it gets answers.
pub fn visit(client: &Host, address: IpAddr) -> Result<Visitor> {
    let visitor = Visitor::reading(client, address, REQUEST_TIMEOUT)?;
    await_answers(&visitor).with_context(|| address.to_string())?;
    Ok(visitor)
}

/// Waits until a visitor gets further answers.
pub fn await_answers(visitor: &Visitor) -> Result<()> {
    visitor.await_steady(now(), SOME_ANSWERS).map(drop)
}

/// Fails if a request has failed since `time`, or if the next ones fail.
pub fn has_always_answered(visitor: &Visitor, time: SystemTime) -> Result<()> {
    await_answers(visitor)?;
    let mut failed = visitor.visits_since(time);
    failed.retain(|visit| visit.failure.is_some());
    ensure!(failed.is_empty(), "{} requests have failed, first {:?}", failed.len(), failed[0]);
    Ok(())
}

/// A provider of floating addresses. Its program records each call, and refuses the blocked hosts.
#[derive(Debug)]
pub struct Provider {
    directory: PathBuf,
    /// The hosts' gateway, and the client's host.
    router: Host,
}

/// A call of a [`Provider`]'s program.
#[derive(Clone, Debug)]
pub struct Call {
    pub began_at: SystemTime,
    pub address: String,
    pub host: String,
}

const PROGRAM: &str = r#"#!/bin/sh
cd "$1"
echo "$(date +%s%N) $2 $3" >>calls
if [ -e "blocked-$3" ]; then
    echo "the server $3 is locked" >&2
    exit 1
fi
"#;

impl Provider {
    /// An address for documentation (RFC 5737), which is in no subnet of a lab.
    pub const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 7));

    /// Makes `router` the gateway of all hosts. It has no route out of the lab.
    pub fn new(lab: &Lab, router: &Host) -> Result<Provider> {
        let route = format!("route add default via {}", router.address());
        lab.hosts().iter().try_for_each(|host| host.ip(&route))?;
        let directory = router.data_dir().join("provider");
        fs::create_dir(&directory)?;
        for (name, text, mode) in [("assign", PROGRAM, 0o755), ("calls", "", 0o666)] {
            fs::write(directory.join(name), text)?;
            fs::set_permissions(directory.join(name), fs::Permissions::from_mode(mode))?;
        }
        Ok(Provider { directory, router: router.clone() })
    }

    /// Returns the value of `entry.command`.
    #[must_use]
    pub fn command(&self) -> Value {
        json!([self.directory.join("assign"), self.directory])
    }

    /// Makes all later calls for this host fail.
    pub fn block(&self, host: &str) -> Result<()> {
        Ok(fs::write(self.directory.join(format!("blocked-{host}")), "")?)
    }

    /// Returns all calls, oldest first.
    pub fn calls(&self) -> Result<Vec<Call>> {
        let text = fs::read_to_string(self.directory.join("calls"))?;
        text.lines().map(|line| Call::parse(line).with_context(|| line.to_owned())).collect()
    }

    /// Waits until the last call is for this host, and then routes the address to it.
    pub fn await_call_for(&self, host: &Host) -> Result<Call> {
        let call = until(&format!("a call for {}", host.name()), TIMEOUT, || {
            Ok(self.calls()?.pop().filter(|call| call.host == host.name()))
        })?;
        self.router.ip(&format!("route replace {} via {}", call.address, host.address()))?;
        Ok(call)
    }
}

impl Call {
    fn parse(line: &str) -> Option<Call> {
        let mut words = line.split(' ');
        let began_at = UNIX_EPOCH + Duration::from_nanos(words.next()?.parse().ok()?);
        Some(Call { began_at, address: words.next()?.to_owned(), host: words.next()?.to_owned() })
    }
}
