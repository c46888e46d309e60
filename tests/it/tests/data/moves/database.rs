//! Previews, refusals and moves that end early leave the database running in its container.

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP};
use jaco_it::data::moves::{self, Ballast};
use jaco_it::{Cluster, list, only};

use super::refused;

pub(crate) fn stays_until_a_move_can_succeed(c: &Cluster, bank: &Bank) -> Result<()> {
    let before = c.start_times("bank")?;
    a_dry_run_measures(c).context("--dry-run")?;
    bad_input_is_refused(c).context("refusals")?;
    a_cancelled_move_ends(c).context("--cancel")?;
    let hurried = ["move", GROUP, "--to", c.node(1).name(), "--max-downtime", "1s"];
    refused(c.node(0), &hurried, "downtime_too_long")?;
    moves::nothing_is_left(c)?;
    ensure!(c.start_times("bank")? == before, "a container has stopped");
    bank.is_whole_on(c, 0)
}

fn a_dry_run_measures(c: &Cluster) -> Result<()> {
    let plan = c.node(2).ok(&["move", GROUP, "--to", c.node(1).name(), "--dry-run"])?;
    ensure!(plan["from"] == c.node(0).name() && plan["to"] == c.node(1).name(), "{plan:#}");
    ensure!(only(&plan["parts"])?["size"] == plan["size"], "{plan:#}");
    let size = plan["size"].as_u64().context("no size")?;
    ensure!((30_000_000..100_000_000).contains(&size), "{plan:#}");
    only(&c.node(0).ok(&["volume", "ls"])?).map(drop)
}

fn bad_input_is_refused(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    let new = c.node(1).name();
    node.ok(&["move", GROUP, "--to", node.name()])?;
    refused(node, &["move", GROUP, "--to", "node-9"], "not_found")?;
    refused(node, &["move", "bank/vault", "--to", new], "unknown_service")?;
    node.ok(&["node", "cordon", new])?;
    refused(node, &["move", GROUP, "--to", new], "unschedulable")?;
    node.ok(&["node", "uncordon", new]).map(drop)
}

fn a_cancelled_move_ends(c: &Cluster) -> Result<()> {
    let old = c.node(0);
    let new = c.node(1);
    Ballast::load(old.host(), new.host())?;
    let begun = old.ok(&["--yes", "move", GROUP, "--to", new.name(), "--detach"])?;
    let id = begun["id"].as_u64().context("no id")?;
    Ballast::await_transfer(new.host())?;
    let copies = old.ok(&["volume", "ls"])?;
    let filling = list(&copies)?.iter().find(|copy| copy["role"] == "filling");
    ensure!(filling.is_some_and(|copy| copy["host"] == new.name()), "{copies:#}");
    refused(old, &["move", GROUP, "--to", c.node(2).name()], "in_use")?;
    old.ok(&["--yes", "move", GROUP, "--cancel"])?;
    new.host().restore_bandwidth()?;
    let ended = moves::await_end(old, id)?;
    ensure!(ended["phase"] == "failed", "{ended:#}");
    moves::nothing_is_left(c)
}
