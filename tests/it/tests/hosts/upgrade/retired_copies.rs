//! The original that a move of the last release has left outlasts the local backups of this version.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::clocks::Clocks;
use jaco_it::{Cluster, Node, jaco_binary, list, probe, with_cluster_of};
use jaco_lab::{Release, until_true};
use serde_json::{Value, json};

use super::TIMEOUT;

const GROUP: &str = "shop/db";
const VOLUME: &str = "jaco_shop_data";

/// The hosts of the data before and after the move.
const OLD: usize = 0;
const NEW: usize = 1;

const MONTH: Duration = Duration::from_hours(31 * 24);

#[test]
fn release_0_9_keeps_its_old_retired_copies_beside_local_backups() -> Result<()> {
    with_cluster_of(&Release::LAST.binary()?, "old-copies", 2, 2, |c| {
        let db = probe(json!({ "volumes": ["data:/data"] }));
        let mut compose = json!({ "services": { "db": db }, "volumes": { "data": {} } });
        let new = c.node(NEW).name().to_owned();
        c.node(OLD).ok(&["node", "cordon", &new])?;
        let stack = c.node(OLD).deploy("shop", compose.clone())?;
        c.node(OLD).ok(&["node", "uncordon", &new])?;
        fs::write(c.node(OLD).volume_directory(VOLUME)?.join("rows"), "original")?;
        c.node(OLD).ok(&["--yes", "move", GROUP, "--to", &new])?;
        the_original_is_kept(c).context("after the move")?;

        // The release is a static binary and ignores libfaketime, so the month passes after the upgrade.
        let clocks = Clocks::install(c)?;
        let binary = jaco_binary()?;
        c.node_mut(OLD).set_client(&binary);
        c.raise_level()?;
        let node = c.node(OLD);
        // Content that is stored under a clock ahead of the disk's would pass for old garbage.
        node.add_target("offsite", node)?;
        node.ok(&["volume", "backup", GROUP])?;
        clocks.set_all_ahead(c, MONTH)?;
        let listed = node.ok(&["volume", "backups", GROUP])?;
        ensure!(list(&listed["backups"])?.len() == 1, "{listed:#}");
        the_original_is_kept(c).context("a month after a local backup")?;

        // The copy is old enough, so the first backup in a target ends it. A pause would need the
        // engine's clock to be ahead too.
        compose["services"]["db"]["x-jaco"] =
            json!({ "backup": { "to": "offsite" }, "capture": "live" });
        node.redeploy(&stack, compose)?;
        node.ok(&["volume", "backup", GROUP])?;
        until_true("the expiry of the original", TIMEOUT, || Ok(original(node)?.is_none()))
    })
}

fn the_original_is_kept(c: &Cluster) -> Result<()> {
    let node = c.node(OLD);
    // An expiry that is due would be written by then.
    node.settled_index()?;
    let copy = original(node)?.context("the original is not listed")?;
    ensure!(copy["role"] == "retired" && copy["unsaved"].is_null(), "{copy:#}");
    let rows = fs::read_to_string(node.volume_directory(VOLUME)?.join("rows"))?;
    ensure!(rows == "original", "the original has {rows:?}");
    Ok(())
}

/// Returns the row of the volume on this node.
fn original(node: &Node) -> Result<Option<Value>> {
    let volumes = node.ok(&["volume", "ls"])?;
    let is_original = |copy: &&Value| copy["name"] == VOLUME && copy["host"] == node.name();
    Ok(list(&volumes)?.iter().find(is_original).cloned())
}
