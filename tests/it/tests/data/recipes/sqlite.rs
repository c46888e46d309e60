//! The backup of an SQLite database that is in use.

use anyhow::Result;
use jaco_it::with_cluster;

use crate::manual::Passage;
use crate::server::Server;
use crate::shop::{Shop, add_target};

#[test]
fn sqlite_is_restored_with_the_rows_in_its_log() -> Result<()> {
    with_cluster("recipe-sqlite", 1, 1, |c| {
        add_target(c)?;
        Server::Sqlite.import(c)?;
        let shop = Shop::new("shop", Server::Sqlite)?;
        shop.open(c)?;
        shop.apply_recipe(c, &Passage::on_backups("SQLite")?.settings(&["backup"])?)?;
        shop.exec(c, &["sh", "-c", "test -s /data/shop.db-wal"])?;
        shop.restores_a_new_backup(c, "1")
    })
}
