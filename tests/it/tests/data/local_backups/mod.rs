//! Local backups, and the deploys and deletions that can be taken back without a setting.

mod builds;
mod deletion;
mod deploy;
mod elections;
mod given_name;
mod shop;
mod small_disk;
mod two_hosts;

use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::{Node, list};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_mins(2);

/// Takes a local backup, and returns its id.
fn back_up(node: &Node, group: &str) -> Result<String> {
    let operation = node.ok(&["volume", "backup", group])?;
    let id = operation["backup"]["id"].as_str();
    Ok(id.with_context(|| format!("no backup in {operation:#}"))?.to_owned())
}

/// Returns the local backups of a data group, oldest first.
fn backups(node: &Node, group: &str) -> Result<Vec<Value>> {
    let listed = node.ok(&["volume", "backups", group, "--target", "@local"])?;
    Ok(list(&listed["backups"])?.clone())
}

/// Returns the rows of `volume ls` that belong to retired deployments.
fn retired_volumes(node: &Node) -> Result<Vec<Value>> {
    let mut volumes = list(&node.ok(&["volume", "ls"])?)?.clone();
    volumes.retain(|volume| volume["restore_from"].is_string());
    Ok(volumes)
}

/// Returns the names of all volumes in a node's engine.
fn engine_volumes(node: &Node) -> Result<Vec<String>> {
    let listed = node.engine().get("/volumes")?;
    let volumes = listed["Volumes"].as_array().into_iter().flatten();
    Ok(volumes.filter_map(|volume| volume["Name"].as_str().map(str::to_owned)).collect())
}

/// Returns the arguments of a command that JACO has printed.
fn arguments_of(printed: &Value) -> Result<Vec<&str>> {
    let arguments = printed.as_str().and_then(|command| command.strip_prefix("jaco "));
    Ok(arguments.with_context(|| format!("{printed} is no command"))?.split(' ').collect())
}
