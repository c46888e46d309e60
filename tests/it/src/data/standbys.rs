//! Reads the standby and the other copies of a [`Bank`], as a node shows them.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use jaco_lab::until_every;
use serde_json::Value;

use crate::cluster::node::Node;
use crate::data::bank::Bank;
use crate::json_checks::{list, only};
use crate::pause::now;

/// Timeout for a small standby to be filled or promoted. It outlasts the shortest `after`.
pub const TIMEOUT: Duration = Duration::from_mins(2);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the standby as `jaco status` has it.
pub fn view(node: &Node, bank: &Bank) -> Result<Value> {
    let status = node.api().get("/v1/status")?;
    let row = list(&status["deployments"])?.iter().find(|row| row["name"] == bank.name());
    only(&row.context("no deployment")?["standbys"]).cloned()
}

/// Waits until the standby meets a condition. On timeout, the error has its last view.
pub fn await_view(
    node: &Node,
    bank: &Bank,
    what: &str,
    is_met: impl Fn(&Value) -> bool,
) -> Result<Value> {
    until_every(what, TIMEOUT, POLL_INTERVAL, || Ok(view(node, bank).ok().filter(&is_met)))
        .with_context(|| format!("{:#?}", view(node, bank)))
}

/// Returns the time up to which the standby claims to have all writes. It is early by at most the
/// time of the request.
pub fn time(node: &Node, bank: &Bank) -> Result<SystemTime> {
    let asked_at = now();
    let standby = view(node, bank)?;
    let age_ms = standby["age_ms"].as_u64().with_context(|| format!("no age in {standby:#}"))?;
    Ok(asked_at - Duration::from_millis(age_ms))
}

/// Waits until the standby has all writes up to the time of this call, and returns it.
pub fn await_refresh(node: &Node, bank: &Bank) -> Result<Value> {
    let called_at = now();
    await_view(node, bank, "a refresh of the standby", |standby| {
        standby["state"] == "current" && time(node, bank).is_ok_and(|time| time >= called_at)
    })
}

/// Waits until `auto` would promote the standby.
pub fn await_lease(node: &Node, bank: &Bank) -> Result<Value> {
    await_view(node, bank, "the lease", |standby| {
        standby["state"] == "current"
            && standby["failover"] == "auto"
            && standby["auto_off"].is_null()
    })
}

/// Returns the rows of `jaco volume ls` that have this role.
pub fn copies(node: &Node, bank: &Bank, role: &str) -> Result<Vec<Value>> {
    let mut copies = list(&node.api().get("/v1/volumes")?)?.clone();
    copies.retain(|copy| copy["deployment"] == bank.name() && copy["role"] == role);
    Ok(copies)
}

/// Waits until `holder` has a copy with this role, and returns its row of `jaco volume ls`.
pub fn await_copy(holder: &Node, bank: &Bank, role: &str) -> Result<Value> {
    until_every(&format!("a {role} copy on {}", holder.name()), TIMEOUT, POLL_INTERVAL, || {
        let copies = copies(holder, bank, role).unwrap_or_default();
        Ok(copies.into_iter().find(|copy| copy["host"] == holder.name()))
    })
    .with_context(|| format!("{:#?}", holder.api().get("/v1/volumes")))
}

/// Returns true if the engine of this node has a running or paused container of the database.
pub fn runs_on(node: &Node, bank: &Bank) -> Result<bool> {
    Ok(node.containers(bank.name())?.iter().any(|container| {
        container.service == "db" && ["running", "paused"].contains(&container.state.as_str())
    }))
}

/// Waits until the database runs on this node.
pub fn await_start(node: &Node, bank: &Bank) -> Result<()> {
    until_every("the start of the database", TIMEOUT, POLL_INTERVAL, || {
        Ok(runs_on(node, bank)?.then_some(()))
    })
    .with_context(|| format!("{:#?}", view(node, bank)))
}

/// Waits until the database no longer runs on this node.
pub fn await_stop(node: &Node, bank: &Bank) -> Result<()> {
    until_every("the end of the database", TIMEOUT, POLL_INTERVAL, || {
        Ok((!runs_on(node, bank)?).then_some(()))
    })
}
