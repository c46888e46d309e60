//! Standbys of small databases under load, whose primary is cut off, returns with other data, or loses
//! its daemon or its leader. `cargo xtask test --standby` runs them.

mod bad_days;
mod cut;
mod daemon;
mod damaged_primaries;
mod healthchecks;
mod kept_copies;
mod majority;
mod project_members;
mod reboots;
mod returns;
mod silent_client;

use std::path::PathBuf;

use anyhow::{Context, Result};
use jaco_it::data::bank::{Bank, Storage, copy_entries};
use jaco_it::data::standbys;
use jaco_it::{Cluster, Node};
use jaco_lab::ledger::Database;
use serde_json::{Value, json};

/// The node on which each database begins.
const PRIMARY: usize = 0;

/// The node of the first standby, unless a test names another.
const HOLDER: usize = 1;

/// The node of the clients in a cluster of three.
const THIRD: usize = 2;

const NODES: [usize; 3] = [PRIMARY, HOLDER, THIRD];

fn open(c: &Cluster, name: &'static str, database: Database) -> Result<Bank> {
    Bank::open_as(c, name, database, Storage::Volume, 1)
}

/// Gives a database a standby with the shortest times, and waits until that is current.
fn protect(c: &Cluster, bank: &mut Bank, failover: &str, holder: usize) -> Result<Value> {
    let holder = c.node(holder);
    let mut standby = json!({ "failover": failover, "node": holder.name(), "every": "10s" });
    if failover == "auto" {
        standby["after"] = json!("1m");
    }
    bank.keep_standby(c, &standby)?;
    standbys::await_refresh(holder, bank)
}

/// Returns the engine's directory of a row of `jaco volume ls`. The files are in its `_data`.
fn directory_of(node: &Node, copy: &Value) -> Result<PathBuf> {
    let volume = copy["location"].as_str().or(copy["name"].as_str()).context("no name")?;
    Ok(node.host().volumes_dir().join(volume))
}

/// Returns that directory for a database on its first node.
fn volume_of(c: &Cluster, bank: &Bank) -> Result<PathBuf> {
    directory_of(c.node(PRIMARY), &standbys::await_copy(c.node(PRIMARY), bank, "primary")?)
}
