//! Sets a cluster's entry address, and finds its holder by the addresses that the hosts have.

mod name_server;
mod provider;

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, Lab, Visitor, until};
use serde_json::json;

pub use name_server::NameServer;
pub use provider::{Call, Provider};

use crate::Cluster;
use crate::cluster::node::Node;
use crate::deploy::stack::{Stack, probe};
use crate::pause::now;

/// Timeout for the entry to settle.
pub const TIMEOUT: Duration = Duration::from_mins(1);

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
