//! One host without a target: a local backup is read and restored, and a deploy is undone with its data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, list, only, pause, prune_everything, repeat_during, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::shop::{CAT, DB, PICTURE, ROWS, Shop, VERSION, backup_has_rows, has_data, write_data};
use super::{TIMEOUT, arguments_of, back_up, backups};

const DOMAIN: &str = "shop.test";

/// A backup takes far longer, because it starts a container.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

#[test]
fn a_deploy_is_undone_with_its_data_without_any_setting() -> Result<()> {
    with_cluster("local-undo", 1, 1, |c| {
        let mut shop = Shop::new(c)?;
        let routes = json!([{ "domain": DOMAIN, "port": 8080, "tls": "off" }]);
        shop.compose["services"]["app"]["x-jaco"] = json!({ "routes": routes });
        shop.apply(c.node(0))?;
        let requested = a_backup_is_read_and_restored(c).context("a requested backup")?;

        write_data(c, "before the deploy")?;
        shop.set_version(c, "2")?;
        the_old_code_serves_until_the_backup(c.node(0), &shop)?;
        the_history_has_the_backup(c.node(0))?;
        VERSION.has(c, "2")?;
        write_data(c, "migrated")?;

        a_prune_and_a_restart_lose_nothing(c, &requested).context("after a prune")?;
        code_and_data_go_back_and_forth(c)?;
        shop.set_version(c, "3")?;
        a_deploy_without_a_backup_is_not_undone(c, &shop)
    })
}

/// Returns the id of the backup.
fn a_backup_is_read_and_restored(c: &Cluster) -> Result<String> {
    let node = c.node(0);
    write_data(c, "saved")?;
    let id = back_up(node, DB)?;
    write_data(c, "later")?;
    // It has all the host's data of the deployment.
    for group in [DB, "shop/files"] {
        let listed = node.ok(&["volume", "backups", group])?;
        let backup = only(&listed["backups"])?;
        ensure!(listed["target"] == "@local" && backup["id"] == id, "{listed:#}");
        ensure!(backup["host"] == node.name() && backup["cause"] == "requested", "{listed:#}");
    }
    let table = node.jaco(&["volume", "backups", "shop/"])?.exits(0)?.stdout;
    ensure!(table.lines().count() == 2 && table.contains("shop/db, shop/files"), "{table}");

    backup_has_rows(node, &id, "saved")?;
    let run = node.jaco(&["run", "-T", "--at", &id, "--entrypoint", CAT, DB, "/data/rows"])?;
    let run = run.exits(0)?;
    ensure!(run.stdout == "saved", "{run:?}");
    has_data(c, "later")?;

    node.ok(&["--yes", "volume", "restore", DB, "--at", &id])?;
    node.ok(&["wait", "shop", "--for", "healthy"])?;
    ROWS.has(c, "saved")?;
    PICTURE.has(c, "later")?;
    Ok(id)
}

fn the_old_code_serves_until_the_backup(node: &Node, shop: &Shop) -> Result<()> {
    until_true("the route", TIMEOUT, || Ok(node.status_over_http(DOMAIN)? == "200"))?;
    let old = node.container("shop", "app")?;
    let mut n_looks = 0;
    let watch = || {
        let status = node.status_over_http(DOMAIN)?;
        let mut containers = node.containers("shop")?;
        containers.retain(|container| container.service == "app");
        // This is read last, so both looks have preceded the end of a backup that is still pending.
        if backup_before(node, 2)?["state"] == "pending" {
            n_looks += 1;
            ensure!(status == "200", "a visitor got {status} during the backup");
            ensure!(containers == [old.clone()], "before the end of the backup: {containers:#?}");
        }
        pause(LOOK_INTERVAL);
        Ok(())
    };
    let applied = repeat_during(watch, || shop.apply(node))?;
    ensure!(applied["backup"]["state"] == "stored", "{applied:#}");
    ensure!(n_looks > 0, "the backup was never pending");
    Ok(())
}

/// Returns the backup before the new code of a revision, or null.
fn backup_before(node: &Node, number: u64) -> Result<Value> {
    let history = node.api().get("/v1/deployments/shop/history")?;
    let revision = list(&history)?.iter().find(|revision| revision["revision"] == number);
    Ok(revision.map(|revision| revision["backup"].clone()).unwrap_or_default())
}

fn the_history_has_the_backup(node: &Node) -> Result<()> {
    let listed = backups(node, DB)?;
    let backup = listed.iter().find(|backup| backup["cause"] == "before revision 2");
    let time = backup.and_then(|backup| backup["time"].as_str());
    let time = time.with_context(|| format!("no backup before the deploy: {listed:#?}"))?;
    let recorded = backup_before(node, 2)?;
    ensure!(recorded["time"] == time, "{recorded:#} is not of {time}");
    let history = node.jaco(&["history", "shop"])?.exits(0)?.stdout;
    ensure!(history.contains(&format!("revision 2: of {time}")), "{history}");
    Ok(())
}

fn a_prune_and_a_restart_lose_nothing(c: &mut Cluster, requested: &str) -> Result<()> {
    let before = backups(c.node(0), DB)?;
    c.node_mut(0).daemon().stop()?;
    prune_everything(c.node(0).host())?;
    c.node_mut(0).daemon().start_again()?;
    let node = c.node(0);
    node.wait_until_ready()?;
    backup_has_rows(node, requested, "saved")?;
    let after = backups(node, DB)?;
    ensure!(after == before, "{before:#?} became {after:#?}");
    has_data(c, "migrated")
}

fn code_and_data_go_back_and_forth(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    let question = node.fails(2, &["rollback", "shop", "--restore-data"])?.to_string();
    for part in ["volume data on node-1, as of", "volume uploads on node-1, as of"] {
        ensure!(question.contains(part), "{question}");
    }
    VERSION.has(c, "2")?;

    let undone = node.ok(&["--yes", "rollback", "shop", "--restore-data"])?;
    VERSION.has(c, "1").context("after the undo")?;
    has_data(c, "before the deploy").context("after the undo")?;

    node.ok(&[vec!["--yes"], arguments_of(&undone["undo"])?].concat())?;
    VERSION.has(c, "2").context("after the undo of the undo")?;
    has_data(c, "migrated").context("after the undo of the undo")
}

/// An earlier backup exists, and must not take the place of the missing one.
fn a_deploy_without_a_backup_is_not_undone(c: &Cluster, shop: &Shop) -> Result<()> {
    let node = c.node(0);
    let applied = node.ok(&["apply", &shop.save()?, "--no-backup"])?;
    ensure!(applied["backup"]["state"] == "skipped", "{applied:#}");
    let running = VERSION.find(c)?;

    let error = node.fails(1, &["--yes", "rollback", "shop", "--restore-data"])?;
    let reason = format!("has no backup from before revision {}", applied["revision"]);
    for words in [reason.as_str(), "takes only the code back"] {
        ensure!(error.to_string().contains(words), "{error:#}");
    }
    ensure!(VERSION.find(c)? == running, "the refusal has stopped the application");
    VERSION.has(c, "3")?;
    has_data(c, "migrated")
}
