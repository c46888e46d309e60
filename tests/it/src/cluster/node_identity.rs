//! Checks of the members' keys and certificates, with the tools of an operator.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::until_true;
use serde_json::Value;

use crate::{Node, list};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Checks that each member has listed the keys of all, serves a certificate for its name and
/// address, and keeps its keys to itself.
pub fn check(members: &[&Node]) -> Result<()> {
    let keys: Vec<String> = members.iter().map(|node| key_of(node)).collect::<Result<_>>()?;
    for node in members {
        until_true(&format!("the keys on {}", node.name()), TIMEOUT, || {
            let text = fs::read_to_string(node.daemon_dir().join("node/peers.json"))?;
            let peers: Value = serde_json::from_str(&text)?;
            let peers = list(&peers)?;
            Ok(keys.iter().all(|key| peers.iter().any(|peer| peer["key"] == **key)))
        })?;
        let address = format!("{}:7000", node.host().address());
        for name in [node.name(), &node.host().address().to_string()] {
            wait_for_name(node, name, &address)?;
        }
        ensure!(!is_verified(node, "other.example.com", &address)?, "curl accepts any name");
        only_the_ca_is_readable(node)?;
        leaves_no_core_dump(node)?;
    }
    Ok(())
}

/// Waits until `curl --cacert` on the node accepts the server at `address` as `name`.
pub fn wait_for_name(node: &Node, name: &str, address: &str) -> Result<()> {
    until_true(&format!("a certificate for {name}"), TIMEOUT, || is_verified(node, name, address))
}

fn is_verified(node: &Node, name: &str, address: &str) -> Result<bool> {
    let mut curl = node.host().command("curl");
    curl.args(["--silent", "--noproxy", "*", "--connect-to", &format!("::{address}"), "--cacert"]);
    curl.arg(node.daemon_dir().join("node/ca.crt")).arg(format!("https://{name}/v1/version"));
    Ok(curl.output()?.status.success())
}

/// Returns the SHA-256 of the public key in `node.crt`.
fn key_of(node: &Node) -> Result<String> {
    let script =
        "openssl x509 -in \"$0\" -noout -pubkey | openssl pkey -pubin -outform der | sha256sum";
    let certificate = node.daemon_dir().join("node/node.crt");
    let output = Command::new("sh").args(["-c", script]).arg(certificate).output()?;
    Ok(String::from_utf8(output.stdout)?.get(..64).context("no digest")?.to_owned())
}

fn only_the_ca_is_readable(node: &Node) -> Result<()> {
    let directory = node.daemon_dir().join("node");
    ensure!(directory.metadata()?.mode() & 0o777 == 0o711, "the mode of {directory:?}");
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let mode = if path.ends_with("ca.crt") { 0o644 } else { 0o600 };
        // A temporary file may be gone already.
        let found = path.metadata().map_or(mode, |metadata| metadata.mode() & 0o777);
        ensure!(found == mode, "{path:?} has mode {found:o}");
    }
    Ok(())
}

fn leaves_no_core_dump(node: &Node) -> Result<()> {
    let limits = format!("/proc/{}/limits", node.process().pid().context("no daemon")?);
    let text = fs::read_to_string(&limits)?;
    let core = text.lines().find_map(|line| line.strip_prefix("Max core file size"));
    ensure!(core.is_some_and(|limit| limit.split_whitespace().eq(["0", "0", "bytes"])), "{text}");
    // The kernel gives these files to root if the process is not dumpable.
    ensure!(fs::metadata(&limits)?.uid() == 0, "the daemon can be traced");
    Ok(())
}
