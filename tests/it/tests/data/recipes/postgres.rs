//! The backups of PostgreSQL, in each layout of the official images.

use std::path::Path;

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
        for (shop, directory) in open_each_layout(c, &jaco_binary()?)? {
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
fn a_live_point_is_refused_with_a_remedy_and_then_restores_a_tablespace() -> Result<()> {
    with_cluster("recipe-live", 1, 1, |c| {
        add_target(c)?;
        Server::Postgres18.import(c)?;
        let mut shop = Shop::new("shop", Server::Postgres18)?;
        shop.service["x-jaco"] = json!({ "capture": "postgres", "backup": { "to": "offsite" } });
        shop.open(c)?;

        admit_replication_by(c, &shop, "scram-sha-256")?;
        backup_is_refused(c, "at the top of pg_hba.conf")?;
        admit_replication_by(c, &shop, "trust")?;

        let each_slot = |call| format!("SELECT {call}('own' || generate_series(1, 10))");
        shop.ask(c, &each_slot("pg_create_physical_replication_slot"))?;
        backup_is_refused(c, "raise `max_replication_slots`")?;
        shop.ask(c, &each_slot("pg_drop_replication_slot"))?;

        let space = "/var/lib/postgresql/space";
        shop.exec(c, &["sh", "-c", &format!("mkdir {space} && chown 999 {space}")])?;
        shop.ask(c, &format!("CREATE TABLESPACE space LOCATION '{space}'"))?;
        shop.ask(c, "ALTER TABLE orders SET TABLESPACE space")?;
        let id = shop.back_up(c)?;
        shop.restores(c, &format!("--at {id} --overwrite"), "1")?;
        shop.restores(c, &format!("--at {id}"), "1")?;

        // No compose file shows that this service writes, to the `VOLUME` of its image.
        let mut writer = shop.server.service();
        writer["volumes"] = json!(["data:/mnt:ro"]);
        writer["entrypoint"] = json!(["sleep", "infinity"]);
        writer["stop_signal"] = json!("SIGKILL");
        let file = json!({ "services": { "writer": writer } });
        std::fs::write(shop.operator.dir().join("writer.yaml"), file.to_string())?;
        shop.run(c, "jaco apply -f compose.yaml -f writer.yaml")?;
        let made = c.node(0).ok(&["volume", "backup", "shop/db"])?;
        let is_explained = made.to_string().contains("another service writes to this data too");
        ensure!(made["backup"]["paused_ms"].is_number() && is_explained, "{made:#}");
        Ok(())
    })
}

fn admit_replication_by(c: &Cluster, shop: &Shop, method: &str) -> Result<()> {
    let lines = format!("local replication all {method}\nlocal all all trust");
    shop.exec(c, &["sh", "-c", &format!("echo '{lines}' >$PGDATA/pg_hba.conf")])?;
    shop.ask(c, "SELECT pg_reload_conf()").map(drop)
}

fn backup_is_refused(c: &Cluster, text: &str) -> Result<()> {
    let error = c.node(0).json(&["volume", "backup", "shop/db"])?.exits(1)?.error()?;
    ensure!(error["code"] == "backup_failed" && error.to_string().contains(text), "{error:#}");
    Ok(())
}

#[test]
fn a_base_backup_of_release_0_7_is_restored_in_each_layout() -> Result<()> {
    restore_base_backups_of(Release::V0_7)
}

#[test]
fn a_base_backup_of_release_0_9_is_restored_in_each_layout() -> Result<()> {
    restore_base_backups_of(Release::LAST)
}

fn restore_base_backups_of(release: Release) -> Result<()> {
    let old = release.binary()?;
    let new = jaco_binary()?;
    with_cluster_of(&old, &format!("recipe-{}", release.level), 1, 1, |c| {
        let mut backups = Vec::new();
        for (shop, directory) in open_each_layout(c, &old)? {
            shop.apply_recipe(c, &base_backup_recipe(shop.server))?;
            let id = shop.back_up(c)?;
            // Release 0.7 has stored each database at the top of its volume.
            backup_has_database_in(
                c,
                &shop,
                if release == Release::V0_7 { "" } else { directory },
            )?;
            backups.push((shop, id));
        }
        c.node_mut(0).daemon().restart_as(&new)?;
        c.healthy(&[0])?;
        for (shop, id) in backups {
            shop.operator.set_client(&new)?;
            shop.restores(c, &format!("--at {id}"), "1")?;
            shop.restores(c, &format!("--at {id} --overwrite"), "1")?;
        }
        Ok(())
    })
}

/// Returns running databases, each with its `PGDATA` relative to its volume.
fn open_each_layout(c: &mut Cluster, client: &Path) -> Result<[(Shop, &'static str); 3]> {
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
        shop.operator.set_client(client)?;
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
