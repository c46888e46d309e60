//! PostgreSQL after the loss of its host: its archive, its slots, and a standby of `pg_basebackup`.
//!
//! An archive in a volume would be part of the standby. So it is a directory of the container,
//! which the test carries to the promoted one, like a share that is mounted late.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, list, now, only, with_cluster};
use serde_json::{Value, json};

use crate::postgres::base_backup_recipe;
use crate::server::Server;
use crate::shop::{Shop, add_target, wait_for};

const STANDBY: usize = 1;
const PRIMARY: usize = 2;

/// The example in PostgreSQL's documentation.
const ARCHIVE_COMMAND: &str = "archive_command=test ! -f /archive/%f && cp %p /archive/%f";

#[test]
fn a_promoted_postgresql_has_its_rows_and_goes_on_archiving() -> Result<()> {
    with_cluster("recipe-promote", 3, 3, |c| {
        add_target(c)?;
        // No further standby is filled, which could pause a promoted server during a statement.
        c.node(0).ok(&["node", "cordon", c.node(0).name()])?;
        Server::Postgres18.import(c)?;
        let mut tarred = Shop::new("tarred", Server::Postgres18)?;
        open_on_primary(c, &mut tarred)?;
        tarred.apply_recipe(c, &base_backup_recipe(tarred.server))?;
        let mut current = open_with_archive(c, "current")?;
        let mut behind = open_with_archive(c, "behind")?;
        await_standby(c, &tarred, |standby| standby["state"] == "current")?;

        await_wal(c, &current)?;
        current.ask(c, "SELECT pg_drop_replication_slot('dropped')")?;
        await_wal(c, &current)?;
        archive_orders(c, &current, [2, 3])?;
        await_wal(c, &current)?;
        await_wal(c, &behind)?;

        // Without the daemon, the server goes on archiving, but its WAL is not copied.
        c.node_mut(PRIMARY).daemon().kill()?;
        archive_orders(c, &behind, [2, 3])?;
        save_archive(c, &current)?;
        save_archive(c, &behind)?;
        c.node(PRIMARY).host().power_off()?;
        c.await_down(PRIMARY, 0)?;

        promote(c, &mut current, "1 2 3")?;
        let slots = current.ask(c, "SELECT slot_name FROM pg_replication_slots")?;
        ensure!(slots.is_empty(), "a slot has returned: {slots}");
        load_archive(c, &current)?;
        goes_on_archiving(c, &current).context("a standby with all of the WAL")?;

        promote(c, &mut behind, "1")?;
        load_archive(c, &behind)?;
        goes_on_archiving(c, &behind).context("a standby that was behind the archive")?;

        promote(c, &mut tarred, "1")
    })
}

/// The next apply gives the service its standby.
fn open_on_primary(c: &mut Cluster, shop: &mut Shop) -> Result<()> {
    let unpinned = shop.service.clone();
    shop.service["deploy"]["placement"] = c.node(PRIMARY).placement();
    shop.home = PRIMARY;
    shop.open(c)?;
    shop.service = unpinned;
    shop.apply(c)?;
    shop.service["x-jaco"] = json!({ "standby": { "node": c.node(STANDBY).name() } });
    Ok(())
}

fn open_with_archive(c: &mut Cluster, name: &'static str) -> Result<Shop> {
    let mut shop = Shop::new(name, Server::Postgres18)?;
    shop.service["command"] = json!(["postgres", "-c", "archive_mode=on", "-c", ARCHIVE_COMMAND]);
    open_on_primary(c, &mut shop)?;
    shop.exec(c, &["mkdir", "-m", "777", "/archive"])?;
    shop.ask(c, "SELECT pg_create_physical_replication_slot('dropped', true)")?;
    shop.service["x-jaco"]["standby"]["every"] = json!("10s");
    shop.apply(c)?;
    Ok(shop)
}

/// Waits until the standby receives the WAL, and has all changes up to the time of this call.
fn await_wal(c: &Cluster, shop: &Shop) -> Result<()> {
    let called_at = now();
    let mut asked_at = called_at;
    await_standby(c, shop, |standby| {
        let age = standby["age_ms"].as_u64().map(Duration::from_millis);
        let is_fresh = age.is_some_and(|age| asked_at - age > called_at);
        asked_at = now();
        is_fresh && standby["state"] == "current" && standby["follows_log"] == true
    })
}

fn await_standby(c: &Cluster, shop: &Shop, mut is_met: impl FnMut(&Value) -> bool) -> Result<()> {
    wait_for("the standby", || Ok(standby_of(c, shop).is_ok_and(|standby| is_met(&standby))))
        .with_context(|| format!("{:#?}", standby_of(c, shop)))
}

fn standby_of(c: &Cluster, shop: &Shop) -> Result<Value> {
    let status = c.node(0).api().get("/v1/status")?;
    let row = list(&status["deployments"])?.iter().find(|row| row["name"] == shop.name);
    only(&row.context("no deployment")?["standbys"]).cloned()
}

/// Stores each order in a segment of its own, and waits until that is archived.
fn archive_orders(c: &Cluster, shop: &Shop, numbers: [u32; 2]) -> Result<()> {
    for number in numbers {
        shop.add_order(c, number)?;
        let segment = end_segment(c, shop)?;
        wait_for(&format!("{segment} in the archive"), || {
            Ok(shop.ask(c, "SELECT last_archived_wal FROM pg_stat_archiver")? == segment)
        })
        .with_context(|| format!("{:?}", shop.ask(c, "TABLE pg_stat_archiver")))?;
    }
    Ok(())
}

/// Returns the name of the ended segment.
fn end_segment(c: &Cluster, shop: &Shop) -> Result<String> {
    shop.ask(c, "SELECT pg_walfile_name(pg_switch_wal())")
}

fn save_archive(c: &mut Cluster, shop: &Shop) -> Result<()> {
    let line = format!("docker exec {} tar -cf - -C /archive . >archive.tar", shop.container(c)?);
    shop.operator.shell(c, shop.home, &line)?.exits(0).map(drop)
}

fn promote(c: &mut Cluster, shop: &mut Shop, orders: &str) -> Result<()> {
    shop.run(c, "jaco promote shop/db")?;
    shop.home = STANDBY;
    shop.has_orders(c, orders)
}

/// The archive appears whole, so that the server cannot write a file that it is about to get.
fn load_archive(c: &mut Cluster, shop: &Shop) -> Result<()> {
    let script = "mkdir /new && tar -xf - -C /new && mv /new /archive";
    shop.run(c, &format!("jaco exec shop/db sh -c '{script}' <archive.tar")).map(drop)
}

fn goes_on_archiving(c: &Cluster, shop: &Shop) -> Result<()> {
    // A checkpoint hands each old segment without a mark to the archiver, which goes in order.
    shop.ask(c, "CHECKPOINT")?;
    archive_orders(c, shop, [4, 5])?;
    let names = archived(c, shop)?;
    ensure!(names.contains("00000002.history"), "the archive has no new timeline:\n{names}");
    let segments = names.lines().filter(|name| name.starts_with("000000020"));
    let numbers = segments.map(|name| u128::from_str_radix(name, 16));
    let numbers = numbers.collect::<Result<Vec<_>, _>>()?;
    let has_gap = numbers.windows(2).any(|pair| pair[0] + 1 != pair[1]);
    ensure!(!has_gap, "the archive has a gap:\n{names}");
    Ok(())
}

/// Returns a line for each file in the archive, in order.
fn archived(c: &Cluster, shop: &Shop) -> Result<String> {
    shop.ask(c, "SELECT pg_ls_dir('/archive') ORDER BY 1")
}
