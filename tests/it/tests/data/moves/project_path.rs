//! SQLite in `./data` moves, and neither an apply from the old node nor a rollback leads back.

use anyhow::{Context, Result, ensure};
use jaco_it::Cluster;
use jaco_it::data::bank::{Bank, PROJECT, Storage};
use jaco_lab::ledger::Database;
use serde_json::json;

pub(crate) fn stays_on_its_new_node(c: &Cluster) -> Result<()> {
    let mut bank = Bank::open(c, Database::Sqlite, Storage::ProjectPath, 5)?;
    bank.move_to(c, 1)?;
    let file = format!("{PROJECT}/data/db/ledger.db");
    ensure!(c.node(1).host().path(&file).try_exists()?, "the new node lacks {file}");

    let moved = c.node(1).container("bank", "db")?;
    bank.compose["services"]["db"]["environment"] = json!({ "VERSION": "2" });
    bank.apply(c)?;
    bank.is_whole_on(c, 1).context("after an apply")?;
    ensure!(!c.node(1).containers("bank")?.contains(&moved), "the apply has replaced nothing");

    // This revision is from before the move.
    c.node(0).ok(&["rollback", "bank", "--to", "1"])?;
    bank.is_whole_on(c, 1).context("after a rollback")?;
    ensure!(!c.node(0).host().path(&file).try_exists()?, "the old node still has {file}");
    Ok(())
}
