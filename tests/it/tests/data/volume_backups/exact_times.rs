//! `--at` means its time also with a wrong clock, an old target, or changes that are no commits.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::upgrades::Shop;
use jaco_it::{Cluster, Node, pause, unix_ms, with_cluster};
use jaco_lab::applications::StockPostgres::V18;
use jaco_lab::{Program, output, until_every};
use jaco_model::WallMs;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(6);

/// Each listing starts an agent.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// It separates two events by at least one whole second.
const GAP: Duration = Duration::from_secs(2);

#[test]
#[ignore = "needs micromamba"]
fn a_time_from_a_database_whose_clock_is_ahead_has_no_later_commit() -> Result<()> {
    with_cluster("clock-ahead", 1, 1, |c| {
        let library = Program::fetch("faketime", "faketime")?.plug_ins("faketime");
        let mut shop = Shop::new("shop");
        shop.write(c, "faketime.so", "")?;
        fs::copy(library.join("libfaketime.so.1"), shop.directory(c).join("faketime.so"))?;
        shop.db()["volumes"] = json!([null, "./faketime.so:/faketime.so:ro"]);
        // The library shares memory among its processes, which must therefore have one user.
        shop.db()["user"] = json!("postgres");
        let variables = &mut shop.db()["environment"];
        variables["LD_PRELOAD"] = json!("/faketime.so");
        variables["FAKETIME"] = json!("+90s");
        variables["FAKETIME_DONT_FAKE_MONOTONIC"] = json!("1");
        open(c, &mut shop)?;

        let time = time_between_events(c, &shop)?;
        ensure!(time.0 > unix_ms() + 60_000, "the server's clock is not ahead: {time}");
        shop.sql(c, "DELETE FROM orders WHERE n <= 77")?;
        await_backup_after(c, &shop, time)?;
        let n_rows = read_at(c, time, "SELECT count(*) FROM orders")?;
        ensure!(n_rows == shop.n_rows.to_string(), "{time} has {n_rows} rows");
        Ok(())
    })
}

#[test]
#[ignore = "needs micromamba"]
fn an_age_does_not_depend_on_the_clock_of_the_client() -> Result<()> {
    with_cluster("client-clock", 1, 1, |c| {
        let library = Program::fetch("faketime", "faketime")?.plug_ins("faketime");
        let mut shop = Shop::new("shop");
        open(c, &mut shop)?;
        let time = time_between_events(c, &shop)?;
        // An age ends when the command starts, which takes a moment.
        await_backup_after(c, &shop, WallMs(time.0 + 30_000))?;
        shop.sql(c, "DELETE FROM orders WHERE n <= 77")?;
        await_backup_after(c, &shop, WallMs(unix_ms()))?;

        let command = format!(
            r#"LD_PRELOAD={} FAKETIME=+1h FAKETIME_DONT_FAKE_MONOTONIC=1 "$JACO" run -T --at {}s \
               shop/db psql -qtAU postgres -d shop -c 'SELECT count(*) FROM orders'"#,
            library.join("libfaketime.so.1").display(),
            (unix_ms() - time.0) / 1_000
        );
        let n_rows = output(&mut c.node(0).bash(&command)?)?;
        ensure!(n_rows.trim() == shop.n_rows.to_string(), "{time} has {n_rows} rows");
        Ok(())
    })
}

#[test]
#[ignore = "needs micromamba"]
fn a_time_has_the_transaction_that_was_prepared_just_before_it() -> Result<()> {
    with_cluster("prepared", 1, 1, |c| {
        let mut shop = Shop::new("shop");
        shop.db()["command"] = json!(["-c", "max_prepared_transactions=1"]);
        open(c, &mut shop)?;
        shop.sql(c, "BEGIN; DELETE FROM orders WHERE n = 1; PREPARE TRANSACTION 'payment'")?;
        let time = time_between_events(c, &shop)?;
        await_backup_after(c, &shop, time)?;
        let prepared = read_at(c, time, "SELECT gid FROM pg_prepared_xacts")?;
        ensure!(prepared == "payment", "{time} has the prepared transactions `{prepared}`");
        Ok(())
    })
}

#[test]
#[ignore = "needs micromamba"]
fn the_list_of_pg_prewarm_ends_no_history() -> Result<()> {
    with_cluster("prewarm", 1, 1, |c| {
        let mut shop = Shop::new("shop");
        shop.db()["command"] = json!(["-c", "shared_preload_libraries=pg_prewarm"]);
        open(c, &mut shop)?;
        shop.sql(c, "CREATE EXTENSION pg_prewarm; SELECT autoprewarm_dump_now()")?;
        let time = time_between_events(c, &shop)?;
        await_backup_after(c, &shop, time)?;
        let ends = ends_of_histories(c.node(0))?;
        ensure!(
            matches!(ends[..], [end] if end > time),
            "the histories end at {ends:?}, not after {time:?}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "needs micromamba"]
fn a_target_that_a_service_has_left_does_not_pass_for_current() -> Result<()> {
    with_cluster("old-target", 1, 1, |c| {
        let node = c.node(0);
        let mut shop = Shop::new("shop");
        open(c, &mut shop)?;
        node.add_target_in("new", node, Path::new("/srv/new"))?;
        shop.db()["x-jaco"]["backup"]["to"] = json!("new");
        shop.apply(c, &[])?.exits(0)?;
        let moved_at = WallMs(unix_ms());
        await_backup_after(c, &shop, WallMs(moved_at.0 + 60_000))?;

        let time = WallMs(moved_at.0 + 60_000).to_string();
        let restore =
            ["--yes", "volume", "restore", "shop/db", "--target", "offsite", "--at", &time];
        let said = node.jaco(&restore)?.stderr;
        ensure!(said.contains(&format!("has no backup of {}", &time[..16])), "{said}");
        Ok(())
    })
}

/// Deploys the database with a backup each minute, and waits until its seconds can be restored.
fn open(c: &Cluster, shop: &mut Shop) -> Result<()> {
    V18.import(c.lab())?;
    c.node(0).add_target("offsite", c.node(0))?;
    shop.open(c, V18)?;
    shop.db()["x-jaco"] = json!({ "backup": { "to": "offsite", "every": "1m" } });
    shop.apply(c, &[])?.exits(0)?;
    await_writing(c, shop, "a history", || Ok(!ends_of_histories(c.node(0))?.is_empty()))
}

/// Returns a second of the server's clock that follows all that was done, and precedes all that will be.
fn time_between_events(c: &Cluster, shop: &Shop) -> Result<WallMs> {
    pause(GAP);
    let seconds: u64 = shop.sql(c, "SELECT floor(extract(epoch FROM now()))")?.parse()?;
    pause(GAP);
    Ok(WallMs(seconds * 1_000))
}

/// `time` is one of the cluster.
fn await_backup_after(c: &Cluster, shop: &Shop, time: WallMs) -> Result<()> {
    await_writing(c, shop, "a later backup", || {
        Ok(ranges(c.node(0))?.iter().any(|range| time_of(&range["to"]) > Some(time)))
    })
}

/// Writes WAL without a commit meanwhile, because a server that does not change would get no backup.
fn await_writing(
    c: &Cluster,
    shop: &Shop,
    what: &str,
    is_met: impl Fn() -> Result<bool>,
) -> Result<()> {
    until_every(what, TIMEOUT, POLL_INTERVAL, || {
        shop.sql(c, "SELECT pg_logical_emit_message(false, 'lab', ''), pg_switch_wal()")?;
        Ok(is_met()?.then_some(()))
    })
}

/// Returns the end of each range in which any second can be restored.
fn ends_of_histories(node: &Node) -> Result<Vec<WallMs>> {
    let mut all = ranges(node)?;
    all.retain(|range| range["any_second_of"].is_string());
    all.iter().map(|range| time_of(&range["to"]).context("no time")).collect()
}

fn ranges(node: &Node) -> Result<Vec<Value>> {
    let listing = node.ok(&["volume", "backups", "shop/db"])?;
    Ok(listing["ranges"].as_array().cloned().unwrap_or_default())
}

fn time_of(field: &Value) -> Option<WallMs> {
    WallMs::parse_rfc3339(field.as_str()?)
}

fn read_at(c: &Cluster, time: WallMs, query: &str) -> Result<String> {
    let time = time.to_string();
    let run = ["run", "-T", "--at", &time, "shop/db", "psql", "-qtAU", "postgres", "-d", "shop"];
    let output = c.node(0).jaco(&[&run[..], &["-c", query]].concat())?.exits(0)?.stdout;
    Ok(output.trim().to_owned())
}
