//! `jaco cluster rekey` on real daemons: after a theft, and on the bad days around it.

mod bad_days;
mod theft;

use std::fs;
use std::time::Duration;

use anyhow::Result;
use jaco_it::Node;
use jaco_it::cluster::node_identity;
use jaco_lab::until_true;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(90);

fn rekey(node: &Node, flags: &[&str]) -> Result<Value> {
    node.ok(&[&["cluster", "rekey", "--yes"], flags].concat())
}

fn await_done(node: &Node) -> Result<()> {
    until_true("the end of the rekey", TIMEOUT, || {
        Ok(rekey(node, &["--status"]).is_ok_and(|status| status["done"] == true))
    })
}

/// Waits until a node has the CA of `ca show` in its `ca.crt`, and serves a certificate from it.
fn await_ca(node: &Node, ca: &Value) -> Result<()> {
    until_true("the CA on the disk", TIMEOUT, || {
        Ok(ca["ca_pem"] == fs::read_to_string(node.daemon_dir().join("node/ca.crt"))?)
    })?;
    node_identity::wait_for_name(node, node.name(), &format!("{}:7000", node.host().address()))
}
