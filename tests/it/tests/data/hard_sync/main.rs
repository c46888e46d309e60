//! The bad days of a PostgreSQL with `standby: sync`. `cargo xtask test --sync` runs them.

mod damaged_primaries;
mod departures;
mod installations;
mod layouts;
mod losses;
mod ordinary_days;
mod restarts;
mod restores;
mod settings;

use anyhow::{Context, Result};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::data::sync::faults::await_departure;
use jaco_it::data::sync::{self, Loss, PRIMARY, THIRD, with_three_nodes};
use jaco_it::{Cluster, jaco_binary};
use jaco_lab::ledger::Database;
use serde_json::Value;

/// Runs a test that begins in sync.
fn in_sync(name: &str, test: impl FnOnce(&mut Cluster, &mut Bank) -> Result<()>) -> Result<()> {
    with_three_nodes(&jaco_binary()?, name, |c| {
        let mut bank = sync::open(c, Database::Postgres)?;
        test(c, &mut bank)
    })
}

/// Checks that commits go on after an event, and prints their longest wait.
///
/// The wait depends on the machine, so its goals are in `cargo xtask bench volumes --part sync`.
fn commits_through(bank: &Bank, name: &str, event: impl FnOnce() -> Result<()>) -> Result<()> {
    let wait = sync::longest_wait(bank.writer(), event).with_context(|| name.to_owned())?;
    println!("{name}: commits wait for {wait:.1?}");
    Ok(())
}

/// Checks that the standby takes over with every commit.
fn survives(c: &mut Cluster, bank: &Bank, loss: Loss) -> Result<()> {
    sync::await_entry(c)?;
    bank.writer().await_more()?;
    println!("{loss:?}: {:.1?}", loss.inflict(c, bank)?.check()?);
    Ok(())
}

/// Sends a statement to the server on the first node.
fn query(c: &Cluster, bank: &Bank, statement: &str) -> Result<String> {
    Ok(bank.ledger(c.node(PRIMARY), "db")?.query(statement)?.trim().to_owned())
}

/// Waits until the reason or the remedy of a replica that does not run has this text.
fn await_replica_reason(c: &Cluster, text: &str) -> Result<()> {
    let has_text = |row: &Value| row.to_string().contains(text);
    c.node(THIRD).replica_until("bank-db-0", standbys::TIMEOUT, has_text).map(drop)
}
