//! The backups of MySQL and MariaDB: of InnoDB's files, as a dump, and of MyISAM's files.

use anyhow::{Context, Result};
use jaco_it::{Cluster, with_cluster};

use crate::manual::{Passage, file_with};
use crate::server::Server;
use crate::shop::{Shop, add_target};

#[test]
fn mysql_is_restored_by_each_recipe() -> Result<()> {
    with_cluster("recipe-mysql", 1, 1, |c| follow_each_recipe(c, Server::MySql))
}

#[test]
fn mariadb_is_restored_by_each_recipe() -> Result<()> {
    with_cluster("recipe-mariadb", 1, 1, |c| follow_each_recipe(c, Server::MariaDb))
}

fn follow_each_recipe(c: &mut Cluster, server: Server) -> Result<()> {
    let recipes = Passage::on_backups("MySQL and MariaDB")?;
    add_target(c)?;
    server.import(c)?;
    let shop = Shop::new("shop", server)?;
    shop.open(c)?;

    shop.apply_recipe(c, &recipes.settings(&["backup"])?)?;
    shop.restores_a_new_backup(c, "1").context("InnoDB")?;

    shop.add_order(c, 2)?;
    shop.apply_recipe(c, &file_with(&block_for(server, recipes, "yaml")?))?;
    shop.back_up(c)?;
    shop.add_order(c, 99)?;
    shop.run(c, &block_for(server, recipes, "sh")?)?;
    shop.has_orders(c, "1 2").context("the dump")?;

    shop.ask(c, "ALTER TABLE orders ENGINE=MyISAM")?;
    shop.add_order(c, 3)?;
    shop.apply_recipe(c, &recipes.settings(&["backup", "capture"])?)?;
    shop.restores_a_new_backup(c, "1 2 3").context("MyISAM")
}

/// Returns a block of code, with the changes that the manual asks for on this server.
fn block_for(server: Server, recipes: Passage, language: &str) -> Result<String> {
    let mut block = recipes.block(language)?.to_owned();
    if server == Server::MariaDb {
        let changes = recipes.between("With MariaDB", ".\n")?;
        let words = ["mysqldump", "mysql", "MYSQL_ROOT_PASSWORD"];
        for (word, replacement) in words.into_iter().zip(changes.spans("")) {
            block = block.replace(word, replacement);
        }
        for flag in changes.spans("--") {
            block = block.replace(flag, "");
        }
    }
    Ok(block)
}
