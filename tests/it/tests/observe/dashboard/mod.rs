//! The dashboard in Chromium, through `jaco ui`. This file changes the cluster, and
//! `actors/edge/dashboard/tools/browser/checks.js` looks at the page, which stays open throughout.

mod bad_day;
mod crash_loop;
mod past;
mod picture;
mod stacks;
mod way_back;

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, with_cluster};
use jaco_lab::{Browser, Ui};
use serde_json::json;

use self::stacks::{MARKUP, apply};

/// The host of the browser and of `jaco ui`. It is no member.
const LAPTOP: usize = 3;

#[test]
fn the_page_shows_a_changing_cluster_to_its_user_alone() -> Result<()> {
    with_cluster("production", 4, 3, |c| {
        apply(c, "shop", &stacks::shop("2.4.0", "0s"), &[])?;
        let mut ui = Ui::start(c.node(LAPTOP).command(&[]).env("JACO_SOCKET", c.node(0).socket()))?;
        let browser = &mut Browser::start(c.node(LAPTOP).host(), "checks.js")?;
        let address = ui.address()?;
        browser.call("open", json!([address]))?;
        browser.call("showsVerdicts", json!([]))?;
        browser.call("followsItsRules", json!([]))?;
        browser.call("showsReplicas", json!(["shop", 5, "running"]))?;
        let ingresses = [0, 1].map(|node| c.node(node).host().address().to_string());
        browser.call("sendRequests", json!([ingresses]))?;

        roll_out(c, browser)?;
        follow_logs(c, browser)?;
        c.node(0).ok(&["cron", "run", "--wait", "shop/report"])?;
        c.node(0).ok(&["node", "label", "node-2", &format!("note={MARKUP}")])?;
        apply(c, "hostile", &stacks::hostile(), &["--detach"])?;
        browser.call("showsMarkupAsText", json!([MARKUP]))?;
        browser.call("showsBackup", json!(["shop/db", "not backed up"]))?;
        fail_a_move(c, browser)?;
        browser.call("showsStandby", json!(["api/cache"]))?;
        browser.call("drawsStandbys", json!([]))?;
        browser.call("drawsFollows", json!([]))?;
        browser.call("linksAddresses", json!([]))?;
        let entry = c.lab().spare_address(0).to_string();
        c.node(0).ok(&["cluster", "set", &format!("entry.address={entry}")])?;
        browser.call("showsEntry", json!([entry]))?;
        browser.call("findsAnAlert", json!([]))?;
        browser.call("drawsTheLastHour", json!([]))?;
        browser.call("everyViewIsAccessible", json!([]))?;
        browser.call("worksByKeyboard", json!([]))?;
        browser.call("keepsFilters", json!([]))?;
        use_a_token(c, browser)?;
        refuse_others(c, browser, &address)?;
        lose_a_node(c, browser)?;

        apply(c, "batch", &stacks::batch(500), &["--detach"])?;
        browser.call("showsReplicas", json!(["batch", 500, "pending"]))?;
        browser.call("largeViewsAreAccessible", json!([]))?;
        drop(ui);
        browser.call("saysThatItIsStale", json!([])).map(drop)
    })
}

/// The first rollout stops after one replica, so the page cannot miss it.
fn roll_out(c: &Cluster, browser: &mut Browser) -> Result<()> {
    for (name, services) in stacks::neighbours() {
        apply(c, name, &services, &["--detach"])?;
    }
    apply(c, "mail", &stacks::mail(), &[])?;
    for (node, relay) in
        c.containers("mail")?.iter().filter(|(_, container)| container.service == "relay")
    {
        print_in(c, *node, &relay.id, stacks::LAST_LINES)?;
        c.node(*node).host().run_docker(&["kill", &relay.id])?;
    }
    apply(c, "shop", &stacks::shop("2.5.0", "1h"), &["--detach"])?;
    for (name, count) in [("api", 5), ("auth", 3), ("blog", 2), ("logging", 3)] {
        browser.call("showsReplicas", json!([name, count, "running"]))?;
    }
    browser.call("showsRollout", json!(["shop"]))?;
    browser.call("showsProblem", json!(["service_down", "137"]))?;
    browser.call("showsLastLines", json!(["mail", "mail-relay-0", "cannot allocate memory"]))?;
    let verdict = "Survives any host: back in about 130s, loses about";
    browser.call("showsSurvival", json!(["git", verdict]))?;
    apply(c, "shop", &stacks::shop("2.5.1", "0s"), &[])?;
    browser.call("showsNoRollout", json!(["shop"]))?;
    browser.call("showsReplicas", json!(["shop", 5, "running"])).map(drop)
}

fn follow_logs(c: &Cluster, browser: &mut Browser) -> Result<()> {
    let worker = c.node(0).container("shop", "worker")?;
    let print = |text: &str| print_in(c, 0, &worker.id, text);
    let orders = Vec::from_iter((1..=90).map(|number| format!("order {number} is paid")));
    browser.call("openLogs", json!(["shop/worker"]))?;
    print(&orders.join("\n"))?;
    browser.call("followsTo", json!(["order 90 is paid"]))?;
    browser.call("scrollUp", json!([]))?;
    print(MARKUP)?;
    browser.call("holdsStillForANewLine", json!([]))?;
    browser.call("followAgain", json!([]))?;
    print("the till is closed")?;
    browser.call("followsTo", json!(["the till is closed"]))?;
    // Orders 7 and 70 to 79.
    browser.call("highlights", json!(["order 7", 11]))?;
    c.node(0).ok(&["restart", "shop/worker"])?;
    browser.call("findsKeptLines", json!([])).map(drop)
}

/// Writes lines to the standard output of a container.
fn print_in(c: &Cluster, node: usize, container: &str, text: &str) -> Result<()> {
    Ok(fs::write(c.node(node).process_directory(container)?.join("fd/1"), format!("{text}\n"))?)
}

/// No move is as quick as this one is asked to be. It stays on the page for the audit of the views.
fn fail_a_move(c: &Cluster, browser: &mut Browser) -> Result<()> {
    c.node(0).ok(&["move", "auth/db", "--max-downtime", "1s", "--detach", "--yes"])?;
    browser.call("showsFailedMove", json!(["auth/db", "the limit is 1s"]))?;
    browser.call("drawsTheProgressOfAMove", json!([])).map(drop)
}

fn use_a_token(c: &Cluster, browser: &mut Browser) -> Result<()> {
    let token = c.node(0).issue_token("blogger", &["--scope", "deploy:blog"])?;
    let mut jaco = c.node(LAPTOP).command_with_token(&token, &[]);
    jaco.env("JACO_SERVER", c.node(0).host().address().to_string());
    let mut ui = Ui::start(&mut jaco)?;
    browser.call("showsOnly", json!([ui.address()?, "blog", "shop"])).map(drop)
}

fn refuse_others(c: &Cluster, browser: &mut Browser, used_address: &str) -> Result<()> {
    let before = c.containers("shop")?;
    browser.call("refusesAUsedKey", json!([used_address]))?;
    browser.call("refusesOtherRequests", json!([]))?;
    browser.call("refusesAnotherSite", json!([]))?;
    ensure!(c.containers("shop")? == before, "a refused write has changed the deployment");
    Ok(())
}

fn lose_a_node(c: &mut Cluster, browser: &mut Browser) -> Result<()> {
    browser.call("showsNode", json!(["node-3", "ready"]))?;
    c.node_mut(2).daemon().kill()?;
    browser.call("showsNode", json!(["node-3", "down"]))?;
    browser.call("showsProblem", json!(["node_lost", "node-3"]))?;
    browser.call("namesASilentNode", json!(["node-3"]))?;
    c.node_mut(2).daemon().start_again()?;
    browser.call("showsNode", json!(["node-3", "ready"]))?;
    browser.call("showsNoProblem", json!(["node_lost"])).map(drop)
}
