//! The backups of PostgreSQL, in each layout of the official images.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, jaco_binary, with_cluster, with_cluster_of};
use jaco_lab::Release;
use serde_json::json;

use crate::manual::Passage;
use crate::server::Server;
use crate::shop::{Shop, add_target};

#[test]
fn postgresql_is_restored_by_each_recipe_in_each_layout() -> Result<()> {
    with_cluster("recipe-postgres", 1, 1, |c| {
        let recipes = Passage::on_backups("PostgreSQL")?;
        for (shop, directory) in open_each_layout(c)? {
            shop.apply_recipe(c, recipes.block("yaml\n# live.yaml")?)?;
            shop.restores_a_new_backup(c, "1").context("a live point")?;
            backup_has_database_in(c, &shop, directory)?;

            shop.apply_recipe(c, &base_backup_recipe(shop.server))?;
            shop.restores_a_new_backup(c, "1").context("pg_basebackup")?;
            backup_has_database_in(c, &shop, directory)?;

            shop.add_order(c, 2)?;
            shop.apply_recipe(c, &recipes.settings(&["backup"])?)?;
            shop.restores_a_new_backup(c, "1 2").context("the files")?;

            shop.add_order(c, 3)?;
            shop.apply_recipe(c, recipes.block("yaml\n# dump.yaml")?)?;
            shop.back_up(c)?;
            shop.ask(c, "DROP TABLE orders")?;
            shop.run(c, "jaco volume restore shop/db --output shop.sql --dump")?;
            shop.run(c, "jaco exec shop/db psql -1 -U postgres <shop.sql")?;
            shop.has_orders(c, "1 2 3").context("pg_dump")?;
        }
        Ok(())
    })
}

#[test]
fn a_base_backup_of_release_0_7_is_restored_in_each_layout() -> Result<()> {
    with_cluster_of(&Release::FOURTH.binary()?, "recipe-7", 1, 1, |c| {
        let mut backups = Vec::new();
        for (shop, _) in open_each_layout(c)? {
            shop.apply_recipe(c, &base_backup_recipe(shop.server))?;
            let id = shop.back_up(c)?;
            backup_has_database_in(c, &shop, "")?;
            backups.push((shop, id));
        }
        let daemon = c.node_mut(0).daemon();
        daemon.stop()?;
        daemon.set_binary(&jaco_binary()?);
        daemon.start_again()?;
        c.healthy(&[0])?;
        for (shop, id) in backups {
            shop.restores(c, &format!("--at {id}"), "1")?;
            shop.restores(c, &format!("--at {id} --overwrite"), "1")?;
        }
        Ok(())
    })
}

/// Returns running databases, each with its `PGDATA` relative to its volume.
fn open_each_layout(c: &mut Cluster) -> Result<[(Shop, &'static str); 3]> {
    add_target(c)?;
    Server::Postgres.import(c)?;
    Server::Postgres18.import(c)?;
    let mut below = Shop::new("below", Server::Postgres)?;
    below.service["environment"] = json!({ "PGDATA": "/var/lib/postgresql/data/pgdata" });
    let layouts = [
        (below, "pgdata/"),
        (Shop::new("eighteen", Server::Postgres18)?, "18/docker/"),
        (Shop::new("top", Server::Postgres)?, ""),
    ];
    for (shop, _) in &layouts {
        shop.open(c)?;
    }
    Ok(layouts)
}

/// Returns the recipe with `pg_basebackup` from the manual of release 0.7.
pub(crate) fn base_backup_recipe(server: Server) -> String {
    let below = if server == Server::Postgres18 { "" } else { "/data" };
    let tar = ["pg_basebackup", "-U", "postgres", "-Ft", "-X", "fetch", "-c", "fast", "-D", "-"];
    let capture = json!({ "tar": tar, "into": format!("/var/lib/postgresql{below}") });
    let settings = json!({ "capture": capture, "backup": { "to": "offsite" } });
    json!({ "services": { "db": { "x-jaco": settings } } }).to_string()
}

/// A restore also accepts a database at the top, so only an export shows what is stored.
fn backup_has_database_in(c: &mut Cluster, shop: &Shop, directory: &str) -> Result<()> {
    shop.run(c, "jaco volume restore shop/db --output shop.tar")?;
    let label = shop.run(c, "tar -tf shop.tar | grep '/backup_label$'")?;
    let expected = format!("volumes/data/{directory}backup_label");
    ensure!(label.trim() == expected, "the backup of {} has {label}", shop.name);
    Ok(())
}
