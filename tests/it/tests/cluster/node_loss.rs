//! Node loss, drains and address changes. Stateless replicas move; replicas with volumes wait for
//! their node.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Container, Stack, pause, probe, row_of, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::{Value, json};

/// Timeout for replicas to converge.
const TIMEOUT: Duration = Duration::from_secs(30);

fn compose(level: u32) -> Value {
    let service = |more: Value| {
        let mut service = probe(more);
        service["environment"] = json!({ "LEVEL": level.to_string() });
        service
    };
    let web = service(json!({ "deploy": { "replicas": 3 } }));
    let db = service(json!({ "volumes": ["data:/data"] }));
    json!({ "services": { "web": web, "db": db }, "volumes": { "data": {} } })
}

/// Running containers of a service, each with its node.
fn running(c: &Cluster, service: &str) -> Result<Vec<(usize, Container)>> {
    let all = c.containers("shop")?.into_iter();
    Ok(all.filter(|(_, one)| one.service == service && one.state == "running").collect())
}

/// Waits until the nodes in `among` run three ready replicas of `web`, all on nodes in `on`.
fn spread(c: &Cluster, on: &[usize], among: &[usize]) -> Result<()> {
    until_true("three replicas", TIMEOUT, || {
        pause(Duration::from_millis(50));
        let all = running(c, "web")?;
        let seen: Vec<_> = all.iter().filter(|(node, _)| among.contains(node)).collect();
        let is_well = seen.iter().all(|(node, one)| on.contains(node) && one.is_ready());
        Ok(seen.len() == 3 && is_well)
    })
}

/// A row of `status shop`.
fn row(c: &Cluster, node: usize, replica: &str) -> Result<Value> {
    let view = c.node(node).ok(&["status", "shop"])?;
    let rows = view["replicas"].as_array().context("no replicas")?;
    rows.iter().find(|row| row["id"] == replica).cloned().context("no such replica")
}

#[test]
fn deployments_survive_node_loss_drains_and_address_changes() -> Result<()> {
    with_cluster("loss", 3, 3, |c| {
        let stack = c.node(0).deploy("shop", compose(1))?;
        let (home, db) = running(c, "db")?.into_iter().next().context("no database")?;
        replicas_of_a_lost_node_move_or_wait(c, &stack, home, &db)?;
        a_host_is_emptied_for_maintenance(c, home)?;
        a_host_gets_another_address(c, home)?;
        all_hosts_get_other_addresses(c)
    })
}

fn replicas_of_a_lost_node_move_or_wait(
    c: &Cluster,
    stack: &Stack,
    lost: usize,
    db: &Container,
) -> Result<()> {
    let up = [(lost + 1) % 3, (lost + 2) % 3];
    let host = c.node(lost).name();
    c.lab().isolate(host)?;
    spread(c, &up, &up)?;
    let shown = row(c, up[0], "shop-db-0")?;
    ensure!(shown["state"] == "lost" && shown["code"] == "volume_waiting", "{shown:#}");
    ensure!(shown["details"]["host"] == host, "{shown:#}");
    let healthy = ["wait", "shop", "--for", "healthy", "--timeout", "1s"];
    c.node(up[0]).json(&healthy)?.exits(3)?;

    // An apply updates the reachable nodes and reports the replica that has to wait.
    let applied = c.node(up[0]).redeploy(stack, compose(2))?;
    let waits = format!("1 lost {host} (volume_waiting)");
    ensure!(applied["services"][0]["doing"][0] == waits, "{applied:#}");
    ensure!(c.node(lost).containers("shop")?.contains(db), "the lost host stopped its database");

    c.lab().heal()?;
    c.healthy(&ALL)?;
    c.node(up[0]).ok(&["wait", "shop", "--for", "healthy"])?;
    let (home, now) = running(c, "db")?.into_iter().next().context("no database")?;
    ensure!(home == lost && now.generation == 2, "{now:?} on {home}");
    spread(c, &up, &ALL)
}

fn new_address(c: &Cluster, node: usize) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(c.node(node).host().address()) + 100)
}

fn move_host(c: &Cluster, node: usize, from: Ipv4Addr, to: Ipv4Addr) -> Result<()> {
    for (verb, address) in [("del", from), ("add", to)] {
        c.node(node).host().ip(&format!("address {verb} {address}/24 dev eth0"))?;
    }
    Ok(())
}

/// All stored addresses are stale, so the members must resolve each other by hostname.
fn all_hosts_get_other_addresses(c: &mut Cluster) -> Result<()> {
    let before = running(c, "db")?;
    for node in ALL {
        let (old, new) = (c.node(node).host().address(), new_address(c, node));
        move_host(c, node, old, new)?;
    }
    let names = ALL.map(|node| format!("{} {}\n", new_address(c, node), c.node(node).name()));
    let dir = tempfile::tempdir()?;
    let hosts = dir.path().join("hosts");
    fs::write(&hosts, names.concat())?;
    for node in ALL {
        let mut mount = c.node(node).host().command("mount");
        output(mount.arg("--bind").arg(&hosts).arg("/etc/hosts"))?;
    }
    for node in ALL {
        let address = format!("{}:7001", new_address(c, node));
        c.supervise("the new address to be known", |c| {
            let view = c.node(node).view().unwrap_or_default();
            Ok((row_of(&view, c.node(node).name())["address"] == address).then_some(()))
        })?;
    }
    c.healthy(&ALL)?;
    ensure!(running(c, "db")? == before, "the database was touched");
    ALL.iter().try_for_each(|node| c.node_mut(*node).daemon().stop())
}

/// The daemon restarts on the new address, and the other members pick it up.
fn a_host_gets_another_address(c: &mut Cluster, node: usize) -> Result<()> {
    let before = running(c, "db")?;
    let (old, name) = (c.node(node).host().address(), c.node(node).name().to_owned());
    let new = new_address(c, node);
    for (from, to) in [(old, new), (new, old)] {
        move_host(c, node, from, to)?;
        let code =
            until("the end of the daemon", TIMEOUT, || c.node_mut(node).daemon().exit_code())?;
        ensure!(code == 75, "it ended with {code}");
        c.node_mut(node).daemon().start_again()?;
        until_true("the new address to be known", TIMEOUT, || {
            let row = row_of(&c.node((node + 1) % 3).view()?, &name).clone();
            let is_there = row["address"] == format!("{to}:7001") && row["status"] == "ready";
            Ok(is_there)
        })?;
        c.healthy(&ALL)?;
    }
    ensure!(running(c, "db")? == before, "the database was touched");
    Ok(())
}

fn a_host_is_emptied_for_maintenance(c: &Cluster, home: usize) -> Result<()> {
    let cli = c.node((home + 1) % 3);
    let (free, host) = (c.node((home + 2) % 3).name(), c.node(home).name());
    let labelled = cli.ok(&["node", "label", free, "disk=ssd", "rack=7"])?;
    ensure!(labelled["labels"] == json!({ "disk": "ssd", "rack": "7" }), "{labelled:#}");
    let labelled = cli.ok(&["node", "label", free, "rack-"])?;
    ensure!(labelled["labels"] == json!({ "disk": "ssd" }), "{labelled:#}");

    // A global service is drained last, even though its own deployment does not change.
    let agent = probe(json!({ "deploy": { "mode": "global" } }));
    cli.deploy("agents", json!({ "services": { "agent": agent } }))?;
    let refused = cli.json(&["node", "drain", host])?.exits(1)?.error()?;
    ensure!(refused["code"] == "in_use" && refused["details"]["by"] == "shop-db-0", "{refused:#}");
    let drained = cli.ok(&["node", "drain", free])?;
    ensure!(drained["replicas"] == 0 && drained["conditions"] == json!(["drained"]), "{drained:#}");
    cli.ok(&["node", "drain", host, "--force"])?;
    let shown = cli.ok(&["get", "replica", "shop-db-0"])?;
    ensure!(shown["code"] == "volume_waiting", "{shown:#}");
    spread(c, &[(home + 1) % 3], &ALL)?;
    for host in [free, host] {
        cli.ok(&["node", "uncordon", host])?;
    }
    cli.ok(&["wait", "shop", "--for", "healthy"])?;
    let homes: Vec<usize> = running(c, "db")?.into_iter().map(|(node, _)| node).collect();
    ensure!(homes == [home], "the database runs on {homes:?}");
    Ok(())
}
