//! Backups and restores of volumes: PostgreSQL by the manual, and a service on bad days.

mod bad_days;
mod database;
mod exact_times;
mod frequent;
mod full_target;
mod healthchecks;
mod many_services;
mod members;
mod names;
mod neighbours;
mod pauses;
mod prunes;
mod random_times;
mod second_disk;
mod undo;
mod ways_back;
mod worst_day;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, list};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_mins(2);

/// Returns the backups of a data group as its target has them, oldest first.
fn backups(node: &Node, group: &str) -> Result<Vec<Value>> {
    Ok(list(&node.ok(&["volume", "backups", group])?["backups"])?.to_vec())
}

/// Starts a backup, and returns the id of its operation.
fn begin_backup(node: &Node, group: &str) -> Result<u64> {
    node.ok(&["volume", "backup", "--detach", group])?["id"].as_u64().context("no id")
}

fn backup_fails(node: &Node, group: &str, code: &str) -> Result<()> {
    let error = node.json(&["volume", "backup", group])?.exits(1)?.error()?;
    ensure!(error["code"] == code, "no {code}: {error:#}");
    Ok(())
}
