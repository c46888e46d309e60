//! A project stops and starts in order with its data, and a followed stream of events tells of it
//! through the loss of its daemon. A drain and a deletion return only when they are complete.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, Stack, list, only, probe, seldom_checked, with_cluster};
use jaco_lab::{ChildGuard, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn a_project_stops_and_starts_while_its_events_are_followed() -> Result<()> {
    with_cluster("stopping", 2, 2, |c| {
        let stack = project()?;
        let output = stack.dir().join("events");
        c.node(0).apply(&stack)?;
        let _follower = follow(c, &output)?;
        let before = placement(c.node(0))?;

        stop(c, &stack).context("stop")?;
        until_followed(c.node(0), &output)?;
        // The follower's server does not vote, so the cluster goes on without it.
        c.node_mut(1).daemon().stop()?;
        c.node(0).ok(&["scale", "shop/web=2"])?;
        until_followed(c.node(0), &output)?;
        c.node_mut(1).daemon().start_again()?;
        c.healthy(&[0, 1])?;

        let apply = c.node(0).jaco(&["apply", &stack.path()])?.exits(0)?;
        let note = "shop/web is scaled to 2, the files say 1";
        ensure!(apply.stdout.contains("No changes") && apply.stderr.contains(note), "{apply:?}");
        until_true("the route", TIMEOUT, || Ok(route_status(c.node(0))? == "200"))?;
        let after = placement(c.node(0))?;
        ensure!(before.iter().all(|placed| after.contains(placed)), "{before:?} became {after:?}");
        let volumes = c.node(0).ok(&["volume", "ls"])?;
        ensure!(only(&volumes)?["in_use_by"] == json!(["shop-db-0.g2"]), "{volumes:#}");

        c.node(1).ok(&["stop", "shop/db"])?;
        ensure!(c.nodes_running("shop", "db")?.is_empty(), "db runs");
        ensure!(c.nodes_running("shop", "web")?.len() == 2, "web was stopped with db");
        ensure!(c.node(1).ok(&["start", "shop/db"])?["services"] == json!(["db"]), "not started");
        check_order(&until_followed(c.node(1), &output)?)?;
        start_without_volume(c).context("start without the volume")?;

        c.node(0).ok(&["stop", "shop/db"])?;
        let held = c.node(0).fails(1, &["restart", "shop/migrate", "--timeout", "30s"])?;
        let has_hint = held.to_string().contains("jaco start shop/db");
        ensure!(held["code"] == "stopped" && has_hint, "{held}");

        c.node(0).ok(&["start", "shop"])?;
        drain_with_a_run(c).context("drain with a run")?;
        delete_with_the_volume(c, &stack).context("delete with the volume")
    })
}

/// A drain waits for a run until it is forced, and names the run both times.
fn drain_with_a_run(c: &Cluster) -> Result<()> {
    let home = *c.nodes_running("shop", "db")?.first().context("db does not run")?;
    let node = c.node(0);
    let other = c.node(1 - home).name();
    let started = node.ok(&["run", "-d", "--node", other, "shop/web"])?;
    let run = started["run"].as_str().context("the run has no id")?;
    until_true("the run to start", TIMEOUT, || {
        let runs = node.ok(&["get", "jobs", "shop"])?;
        Ok(list(&runs)?.iter().any(|row| row["run"] == run && row["state"] == "running"))
    })?;

    let late = node.jaco(&["node", "drain", other, "--deadline", "3s"])?.exits(3)?;
    let waits = format!("Waits for: one-off run {run} on {other}");
    let cancel = format!("cancel: jaco job cancel {run}");
    ensure!(late.stderr.contains(&waits) && late.stderr.contains(&cancel), "{late:?}");
    let drained = node.ok(&["node", "drain", other, "--force"])?;
    let ended = only(&drained["work"])?;
    ensure!(ended["name"] == run && ended["outcome"] == "ended", "{drained:#}");
    ensure!(list(&drained["conditions"])?.contains(&json!("drained")), "{drained:#}");
    node.ok(&["node", "uncordon", other]).map(drop)
}

/// An apply waits for a deletion, and a deletion for its volume.
fn delete_with_the_volume(c: &Cluster, stack: &Stack) -> Result<()> {
    let node = c.node(0);
    node.ok(&["delete", "shop", "--volumes", "--yes", "-d"])?;
    node.apply(stack)?;
    let deleted = node.ok(&["delete", "shop", "--volumes", "--yes"])?;
    ensure!(deleted["deleted"] == true && deleted.get("pending_hosts").is_none(), "{deleted:#}");
    for index in 0..2 {
        let volume = c.node(index).host().run_docker(&["volume", "inspect", "jaco_shop_data"]);
        ensure!(volume.is_err(), "the volume outlasts the deletion");
    }
    Ok(())
}

/// `web` waits for a migration, which waits for `db`.
fn project() -> Result<Stack> {
    let services = json!({
        "db": seldom_checked(json!({ "volumes": ["data:/data"] })),
        "migrate": probe(json!({
            "command": ["job", "1", "0"],
            "depends_on": { "db": { "condition": "service_healthy" } },
        })),
        "web": probe(json!({
            "depends_on": { "migrate": { "condition": "service_completed_successfully" } },
            "x-jaco": { "routes": [{ "domain": "shop.test", "port": 8080, "tls": "off" }] },
        })),
    });
    Stack::new("shop", json!({ "services": services, "volumes": { "data": {} } }))
}

/// Follows the events over TLS, through the second node first.
fn follow(c: &Cluster, output: &Path) -> Result<ChildGuard> {
    let token = c.node(0).issue_token("watcher", &["--scope", "deploy:shop"])?;
    let servers = [1, 0].map(|node| c.node(node).host().address().to_string()).join(",");
    let mut command = c.node(0).command_with_token(&token, &["events", "-f"]);
    Ok(ChildGuard(command.env("JACO_SERVER", servers).stdout(File::create(output)?).spawn()?))
}

fn stop(c: &Cluster, stack: &Stack) -> Result<()> {
    Run::of(c.node(1).command(&["stop"]).current_dir(stack.dir()))?.exits(0)?;
    let containers = c.containers("shop")?;
    ensure!(containers.len() == 1, "more than the migration is left: {containers:?}");
    let shop = &c.node(1).ok(&["status", "shop"])?["deployments"][0];
    ensure!(shop["state"] == "stopped" && shop["wanted"] == 3, "{shop:#}");
    ensure!(route_status(c.node(1))? == "503", "the route does not answer 503");
    let logs = c.node(1).jaco(&["logs", "shop/web"])?.exits(0)?;
    ensure!(logs.stdout.contains("shop-web-0"), "the last lines are gone: {logs:?}");
    let why = c.node(1).jaco(&["why", "shop"])?;
    ensure!(why.stdout.contains("jaco start shop"), "{why:?}");
    Ok(())
}

/// Removes the volume of a stopped service, as a prune does.
fn start_without_volume(c: &Cluster) -> Result<()> {
    let (node, volume) = (c.node(0), "jaco_shop_data");
    let home = c.node(*c.nodes_running("shop", "db")?.first().context("db does not run")?).host();
    node.ok(&["stop", "shop/db"])?;
    until("the volume to be unused", TIMEOUT, || {
        Ok(home.run_docker(&["volume", "rm", volume]).ok())
    })?;
    node.ok(&["start", "-d", "shop/db"])?;
    let row = node.replica_until("shop-db-0", TIMEOUT, |row| row["code"] == "volume_waiting")?;
    ensure!(row.to_string().contains("jaco volume rm jaco_shop_data"), "{row}");
    ensure!(home.run_docker(&["volume", "inspect", volume]).is_err(), "the volume was made anew");

    node.ok(&["volume", "rm", volume, "--yes"])?;
    node.ok(&["wait", "shop/db"])?;
    ensure!(only(&node.ok(&["volume", "ls"])?)?["name"] == volume, "the volume has no record");
    Ok(())
}

/// Returns the HTTP status of the route. A request that is held for a successor times out.
fn route_status(node: &Node) -> Result<String> {
    let mut curl = node.host().command("curl");
    curl.args(["--silent", "--max-time", "12", "--output", "/dev/null"]);
    curl.args(["--write-out", "%{http_code}", "--header", "Host: shop.test", "http://127.0.0.1/"]);
    Ok(Run::of(&mut curl)?.stdout)
}

/// Returns each replica with its host.
fn placement(node: &Node) -> Result<Vec<[Value; 2]>> {
    let rows = node.ok(&["ps", "shop"])?;
    Ok(list(&rows)?.iter().map(|row| [row["id"].clone(), row["host"].clone()]).collect())
}

/// Waits until the follower has printed exactly the events that `node` lists, and returns them.
fn until_followed(node: &Node, output: &Path) -> Result<Vec<Value>> {
    let printed = || fs::read_to_string(output);
    until("the followed events", TIMEOUT, || {
        let lines: Vec<Value> = printed()?.lines().flat_map(serde_json::from_str).collect();
        Ok((node.ok(&["events", "shop"])? == json!(lines)).then_some(lines))
    })
    .with_context(|| format!("the follower has printed {:?}", printed()))
}

fn check_order(events: &[Value]) -> Result<()> {
    let position = |(instance, to): (&str, &str)| {
        events.iter().position(|event| event["instance"] == instance && event["to"] == to)
    };
    for (first, then) in [
        (("shop-web-0.g1", "stopped"), ("shop-db-0.g1", "stopping")),
        (("shop-db-0.g2", "running"), ("shop-web-0.g2", "pending")),
        (("shop-db-0.g2", "running"), ("shop-web-1.g1", "pending")),
    ] {
        let is_ordered = position(first).zip(position(then)).is_some_and(|(a, b)| a < b);
        ensure!(is_ordered, "{first:?} is not before {then:?}: {events:#?}");
    }
    ensure!(position(("shop-migrate-0.g2", "pending")).is_none(), "the migration ran again");
    Ok(())
}
