//! Services move with their data, on one cluster. `hard_moves` has the large databases and the
//! faults.

mod database;
mod drain;
mod notes;
mod paused_rollout;
mod project_path;
mod whole_project;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, Storage};
use jaco_it::data::moves::with_one_server;
use jaco_it::{Node, with_cluster};
use jaco_lab::ledger::Database;
use serde_json::Value;

use self::notes::Notes;

#[test]
fn services_move_with_their_data() -> Result<()> {
    with_cluster("moves", 3, 3, |c| {
        with_one_server(c, |c| {
            let bank = Bank::open(c, Database::Postgres, Storage::Volume, 5)?;
            database::stays_until_a_move_can_succeed(c, &bank).context("without a switch")?;
            bank.move_to(c, 1).context("there")?;
            let notes = Notes::deploy(c)?;
            notes.move_with_unnamed_volumes(c).context("volumes without a name")?;
            drain::brings_all_data_back(c, &bank, &notes).context("a drain")?;
            drop(bank);
            c.node(0).ok(&["--yes", "delete", "bank", "--purge"])?;
            project_path::stays_on_its_new_node(c).context("./data")
        })
    })
}

/// Runs a command that must fail with this error code, and returns the error.
fn refused(node: &Node, args: &[&str], code: &str) -> Result<Value> {
    let run = node.json(&[&["--yes"], args].concat())?;
    ensure!(run.code != Some(0), "{run:#?}");
    let error = run.error()?;
    ensure!(error["code"] == code, "{}: no {code}: {error:#}", run.args);
    Ok(error)
}
