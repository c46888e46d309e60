//! Upgrades a cluster of the first release node by node under load, downgrades it, and upgrades it
//! permanently.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Container, Stack, checked, jaco_binary, pause, resident, with_cluster_of};
use jaco_lab::{first_release, until};
use serde_json::{Value, json};

const ALL: [usize; 3] = [0, 1, 2];
/// Members compare state hashes at every log index that is a multiple of this.
const CHECKPOINT: u64 = 1_024;
/// Seconds of requests around each restart of a daemon.
const LOAD: &str = "8";

fn stack() -> Result<Stack> {
    let mut web = resident(json!({ "deploy": { "replicas": 3 } }));
    web["x-jaco"]["routes"] = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
    let store = checked(json!({ "volumes": ["data:/data"] }));
    let services = json!({ "web": web, "store": store });
    Stack::new("shop", json!({ "services": services, "volumes": { "data": {} } }))
}

/// Starts load on one node for `seconds`.
fn start_load(c: &Cluster, node: usize, seconds: &str) -> Result<Child> {
    let mut command = c.node(node).host().command(c.probe());
    command.args(["client", "load", "get", "10", "100", seconds, "http://127.0.0.1/", "shop.test"]);
    command.env("PROBE_TIMEOUT_MS", "30000").stdout(Stdio::piped()).stderr(Stdio::null());
    command.spawn().context("cannot start a load")
}

/// Restarts a node's daemon with another binary. Requests to the next node must not fail.
fn replace(c: &mut Cluster, node: usize, binary: &Path) -> Result<()> {
    let load = start_load(c, (node + 1) % 3, LOAD)?;
    pause(Duration::from_secs(1));
    let daemon = c.node_mut(node).daemon();
    daemon.stop()?;
    daemon.set_binary(binary);
    daemon.start_again()?;
    c.healthy(&ALL)?;
    let output = load.wait_with_output()?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(report.contains(" failed 0") && !report.contains("good 0 "), "node {node}: {report}");
    Ok(())
}

fn running(c: &Cluster) -> Result<Vec<(usize, Container)>> {
    c.containers("shop")
}

/// Checks that reapplying is a no-op on every node.
fn changes_nothing(c: &Cluster, stack: &Stack) -> Result<()> {
    for node in ALL {
        let applied = c.node(node).ok(&["apply", &stack.path()])?;
        ensure!(applied["changed"] == false, "{} applied {applied:#}", c.node(node).name());
    }
    Ok(())
}

/// Writes until members of both versions have compared their states.
fn pass_a_checkpoint(c: &Cluster) -> Result<()> {
    let index = |c: &Cluster| -> Result<u64> {
        c.node(0).view()?["raft_index"].as_u64().context("no index")
    };
    let as_it_is = json!({ "services": { "web": 3 } });
    let until = (index(c)? / CHECKPOINT + 1) * CHECKPOINT + 1;
    while index(c)? < until {
        for _ in 0..50 {
            c.node(0).api().post("/v1/deployments/shop/scale", &as_it_is)?;
        }
    }
    c.healthy(&ALL).map(drop)
}

#[test]
fn a_release_is_upgraded_under_load_and_taken_back() -> Result<()> {
    let Some(old) = first_release()? else {
        println!("skipped: this clone's history does not reach back to the first release");
        return Ok(());
    };
    let new = jaco_binary()?;
    with_cluster_of(&old, "upgrade", 3, 3, |c| {
        let stack = stack()?;
        c.node(0).ok(&["apply", &stack.path()])?;
        until("an answer", Duration::from_secs(30), || {
            Ok(start_load(c, 0, "1")?.wait()?.success().then_some(()))
        })?;
        let before = running(c)?;

        replace(c, 2, &new)?;
        changes_nothing(c, &stack)?;
        pass_a_checkpoint(c)?;
        replace(c, 0, &new)?;
        changes_nothing(c, &stack)?;
        replace(c, 1, &new)?;
        let view = c.node(1).view()?;
        let features = &view["features"];
        ensure!(features["level"] == 1 && features["rises_at"].is_string(), "{view:#}");

        for node in ALL {
            replace(c, node, &old)?;
        }
        changes_nothing(c, &stack)?;
        ensure!(running(c)? == before, "{before:#?} became {:#?}", running(c)?);

        for node in ALL {
            let daemon = c.node_mut(node).daemon();
            daemon.stop()?;
            daemon.set_binary(&new);
            daemon.start_again()?;
        }
        c.healthy(&ALL)?;
        // Raising the feature level fails until every member has reported the new version.
        until("a higher level", Duration::from_secs(30), || {
            Ok(c.node(0).api().post("/v1/cluster/features", &Value::Null).ok())
        })?;
        c.healthy(&ALL)?;
        changes_nothing(c, &stack)?;
        ensure!(running(c)? == before, "{before:#?} became {:#?}", running(c)?);
        no_way_back(c, &old, &new)?;
        ensure!(running(c)? == before, "{before:#?} became {:#?}", running(c)?);
        Ok(())
    })
}

/// The old binary rejects the newer data format without damaging the data.
fn no_way_back(c: &mut Cluster, old: &Path, new: &Path) -> Result<()> {
    let daemon = c.node_mut(2).daemon();
    daemon.stop()?;
    daemon.set_binary(old);
    daemon.spawn()?;
    pause(Duration::from_secs(5));
    let daemon = c.node_mut(2).daemon();
    let log = std::fs::read_to_string(daemon.log())?;
    ensure!(log.contains("format 5"), "the old version says nothing of the newer data");
    daemon.kill()?;
    daemon.set_binary(new);
    daemon.start_again()?;
    c.healthy(&ALL).map(drop)
}
