//! Deploys and deletions are taken back although the data moves, a daemon dies or a host is down.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::{await_phase, operation};
use jaco_it::{Cluster, list, pause, repeat_during, with_cluster};
use jaco_lab::{Host, until_true};
use serde_json::json;

use super::shop::{DB, PICTURE, ROWS, Shop, VERSION, has_data, write_data};
use super::{TIMEOUT, backups, engine_volumes, retired_volumes};

/// The only voter, and the learner.
const FIRST: usize = 0;
const SECOND: usize = 1;

const LOOK_INTERVAL: Duration = Duration::from_millis(100);

#[test]
fn moved_data_returns_from_the_backup_on_its_old_host() -> Result<()> {
    with_cluster("moved-undo", 2, 2, |c| {
        let old = c.node(FIRST);
        let new = c.node(SECOND);
        let mut shop = Shop::new(c)?;
        old.ok(&["node", "cordon", new.name()])?;
        deploy_two_versions(c, &mut shop)?;
        old.ok(&["node", "uncordon", new.name()])?;
        old.jaco(&["--yes", "move", "shop/", "--to", new.name()])?.exits(0)?;
        has_data(c, "2")?;
        let listed = backups(new, DB)?;
        let backup = listed.iter().find(|backup| backup["cause"] == "before revision 2");
        ensure!(backup.is_some_and(|backup| backup["host"] == old.name()), "{listed:#?}");

        new.ok(&["--yes", "rollback", "shop", "--restore-data"])?;
        runs_on_its_own_data(c, "1")?;
        for service in ["db", "files"] {
            ensure!(c.nodes_running("shop", service)? == [SECOND], "{service} has moved back");
        }
        Ok(())
    })
}

#[test]
fn an_undo_on_two_hosts_outlasts_killed_daemons_and_is_repeated() -> Result<()> {
    with_cluster("killed-undo", 2, 2, |c| {
        let mut shop = divided_shop(c)?;
        // An undo then stays in the phase `stopping` for long enough to kill a daemon.
        let app = &mut shop.compose["services"]["app"];
        app["environment"] = json!({ "PROBE_SIGTERM": "ignore" });
        app["stop_grace_period"] = json!("5s");
        deploy_two_versions(c, &mut shop)?;

        let hosts = c.lab().hosts().to_vec();
        let watch = || no_version_has_other_data(&hosts);
        repeat_during(watch, || {
            let restore = begin_undo(c, "1")?;
            c.node_mut(SECOND).daemon().kill()?;
            let interrupted = operation(c.node(FIRST), restore)?;
            let is_early = interrupted["ended"] == false && interrupted["phase"] != "switched";
            ensure!(is_early, "the kill has come too late: {interrupted:#}");
            c.node_mut(SECOND).daemon().start_again()?;
            repeat_undo(c, "1").context("after a kill before the first switch")?;

            let promotion = begin_undo(c, "2")?;
            await_phase(c.node(FIRST), promotion, "stopping")?;
            c.node_mut(FIRST).daemon().kill_and_restart()?;
            repeat_undo(c, "2").context("after a kill of the leader before the switch")
        })
    })
}

#[test]
fn a_host_that_was_down_during_a_deletion_retires_its_data_later() -> Result<()> {
    with_cluster("down-deletion", 2, 2, |c| {
        let shop = divided_shop(c)?;
        shop.apply(c.node(FIRST))?;
        write_data(c, "kept")?;
        c.lose(SECOND)?;
        c.await_down(SECOND, FIRST)?;

        // The name stays taken while a node with its data is down.
        let delete = ["--yes", "down", "shop", "--volumes", "--timeout", "5s"];
        let error = c.node(FIRST).fails(3, &delete)?;
        ensure!(error["details"]["host"] == c.node(SECOND).name(), "{error:#}");
        let directory = shop.save()?;
        let recover = ["apply", &directory, "--restore-from", "@local"];
        let error = c.node(FIRST).fails(1, &[&recover[..], &["--timeout", "10s"]].concat())?;
        ensure!(error.to_string().contains("node-2"), "{error:#}");
        ensure!(c.node(FIRST).containers("shop")?.is_empty(), "a part of the shop has started");

        c.bring_back(SECOND)?;
        until_true("the plain name to be free", TIMEOUT, || {
            Ok(!engine_volumes(c.node(SECOND))?.iter().any(|name| name == "jaco_shop_uploads"))
        })?;
        c.healthy(&[FIRST, SECOND])?;
        let retired = retired_volumes(c.node(FIRST))?;
        ensure!(retired.len() == 2, "{retired:#?}");
        c.node(FIRST).ok(&recover)?;
        has_data(c, "kept")
    })
}

/// Returns a shop whose uploads are on another host than the rest.
fn divided_shop(c: &Cluster) -> Result<Shop> {
    let mut shop = Shop::new(c)?;
    shop.pin("db", c.node(FIRST));
    shop.pin("app", c.node(FIRST));
    shop.pin("files", c.node(SECOND));
    Ok(shop)
}

/// Applies versions 1 and 2 as the revisions of these numbers. Each writes its number as the data.
fn deploy_two_versions(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.apply(c.node(FIRST))?;
    write_data(c, "1")?;
    shop.set_version(c, "2")?;
    let applied = shop.apply(c.node(FIRST))?;
    ensure!(applied["backup"]["state"] == "stored", "{applied:#}");
    VERSION.has(c, "2")?;
    write_data(c, "2")
}

fn runs_on_its_own_data(c: &Cluster, version: &str) -> Result<()> {
    VERSION.has(c, version)?;
    has_data(c, version)
}

/// Returns the id of the first of the two operations.
fn begin_undo(c: &Cluster, to: &str) -> Result<u64> {
    let undo = ["--yes", "rollback", "shop", "--restore-data", "--to", to, "--detach"];
    let begun = c.node(FIRST).ok(&undo)?;
    ensure!(list(&begun["further_operations"])?.len() == 1, "{begun:#}");
    begun["operation"]["id"].as_u64().context("no operation")
}

/// Repeats an interrupted command until it has succeeded, and then once more.
fn repeat_undo(c: &Cluster, to: &str) -> Result<()> {
    let node = c.node(FIRST);
    let undo = ["--yes", "rollback", "shop", "--restore-data", "--to", to];
    c.nodes().iter().try_for_each(|node| node.wait_until_ready())?;
    // It may join the interrupted work, and report that this has failed.
    if node.json(&undo)?.code != Some(0) {
        node.ok(&undo)?;
    }
    node.ok(&["wait", "shop", "--for", "healthy"])?;
    runs_on_its_own_data(c, to)?;

    let running = VERSION.find(c)?;
    let repeated = node.ok(&undo)?;
    ensure!(repeated["changed"] == false, "{repeated:#}");
    ensure!(VERSION.find(c)? == running, "the repetition has replaced the application");
    Ok(())
}

/// Takes one look at the data of the running services, from each running application.
fn no_version_has_other_data(hosts: &[Host]) -> Result<()> {
    for version_file in VERSION.locate(hosts)? {
        let data_files = [ROWS.locate(hosts)?, PICTURE.locate(hosts)?].concat();
        let data = Vec::from_iter(data_files.iter().flat_map(fs::read_to_string));
        // If it can still be read, the application has run during all of the look.
        if let Ok(version) = fs::read_to_string(version_file) {
            ensure!(data.iter().all(|text| *text == version), "version {version} runs on {data:?}");
        }
    }
    pause(LOOK_INTERVAL);
    Ok(())
}
