//! PostgreSQL moves between the oldest and the newest release of Docker Engine.

use anyhow::Result;
use jaco_it::data::bank::{Bank, Storage};
use jaco_it::data::moves::with_one_server;
use jaco_it::with_engines;
use jaco_lab::EngineRelease::{Installed, V28};
use jaco_lab::ledger::Database;

#[test]
fn a_database_moves_between_two_engine_versions() -> Result<()> {
    with_engines("mixed-moves", &[Installed, V28], |c| {
        with_one_server(c, |c| {
            let bank = Bank::open(c, Database::Postgres, Storage::Volume, 20)?;
            for node in [1, 0] {
                let downtime = bank.move_to(c, node)?.downtime();
                let version = c.node(node).engine().get("/version")?["Version"].take();
                println!("to Docker {version}: {downtime:.1?} without a commit, none lost");
            }
            Ok(())
        })
    })
}
