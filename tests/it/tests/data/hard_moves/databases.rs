//! Databases of 1 GB move there and back, lose no acknowledged row, and pass their own checks.

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, Storage};
use jaco_it::data::moves::with_one_server;
use jaco_it::with_cluster;
use jaco_lab::ledger::Database;

const MEGABYTES: u64 = 1000;

/// The client aims at 100 commits a second. The new node's disk may slow the last ones down.
const RATE_MIN: f64 = 90.0;

#[test]
fn postgresql_moves_there_and_back() -> Result<()> {
    there_and_back(Database::Postgres, Storage::Volume)
}

#[test]
fn mariadb_moves_there_and_back() -> Result<()> {
    there_and_back(Database::MariaDb, Storage::Volume)
}

#[test]
fn sqlite_in_a_project_path_moves_there_and_back() -> Result<()> {
    there_and_back(Database::Sqlite, Storage::ProjectPath)
}

fn there_and_back(database: Database, storage: Storage) -> Result<()> {
    with_cluster("large-moves", 3, 3, |c| {
        with_one_server(c, |c| {
            let bank = Bank::open(c, database, storage, MEGABYTES)?;
            for node in [1, 0] {
                let name = c.node(node).name();
                let moved = bank.move_to(c, node).with_context(|| format!("to {name}"))?;
                let size = moved.operation["move"]["size"].as_u64().context("no size")?;
                println!(
                    "{database:?} to {name}: {} MB, {} commits at {:.0} a second, {:.1?} without \
                     one ({} ms expected), none lost",
                    size / 1_000_000,
                    moved.commits.len(),
                    moved.rate(),
                    moved.downtime(),
                    moved.operation["move"]["expected_downtime_ms"],
                );
                ensure!(size >= MEGABYTES * 1_000_000 && moved.rate() >= RATE_MIN);
            }
            Ok(())
        })
    })
}
