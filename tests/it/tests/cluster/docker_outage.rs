//! Docker pauses a container, restarts, and stays down.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Stack, checked, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(3);

#[test]
fn servers_return_and_one_shots_run_once() -> Result<()> {
    with_cluster("docker-outage", 2, 2, |c| {
        let stack = Stack::new(
            "shop",
            json!({ "services": {
            "web": checked(json!({ "restart": "on-failure:1", "healthcheck": { "interval": "10m" } })),
            "worker": probe(json!({ "restart": "on-failure", "command": ["worker"] })),
            "one": probe(json!({ "x-jaco": { "singleton": true } })),
            "seed": probe(json!({ "restart": "no", "command": ["job", "100", "0"] })),
            "import": probe(json!({ "restart": "no", "command": ["worker"] })),
        } }),
        )?;
        let first = c.node(0);
        first.ok(&["node", "cordon", first.name()])?;
        first.apply(&stack)?;
        first.ok(&["node", "uncordon", first.name()])?;
        await_state(c, "seed", "completed", 0)?;

        a_pause_does_not_count(c)?;
        a_restart_completes_nothing(c)?;
        replicas_leave_a_killed_engine(c)
    })
}

fn await_state(c: &Cluster, service: &str, state: &str, restarts: u64) -> Result<()> {
    let replica = format!("shop-{service}-0");
    let is_met = |row: &serde_json::Value| {
        row["state"] == state && row["restart_count"].as_u64() >= Some(restarts)
    };
    c.node(0).replica_until(&replica, TIMEOUT, is_met).map(drop)
}

fn a_pause_does_not_count(c: &mut Cluster) -> Result<()> {
    for verb in ["pause", "unpause"] {
        c.node(1).host().run_docker(&[verb, "shop-web-0.g1"])?;
    }
    // A new daemon inspects all containers. The restart of another one shows that it has.
    c.node_mut(1).daemon().stop()?;
    c.node(1).host().run_docker(&["kill", "shop-one-0.g1"])?;
    c.node_mut(1).daemon().start_again()?;
    await_state(c, "one", "running", 1)?;
    let web = c.node(0).replica("shop-web-0")?.unwrap_or_default();
    ensure!(web["state"] == "running", "{web}");
    Ok(())
}

fn a_restart_completes_nothing(c: &mut Cluster) -> Result<()> {
    for (restarts, has_daemon) in [(1, true), (2, false)] {
        if !has_daemon {
            c.node_mut(1).daemon().stop()?;
        }
        c.node(1).host().restart_engine()?;
        c.node_mut(1).start_if_stopped()?;
        await_state(c, "web", "running", restarts)?;
        await_state(c, "worker", "running", restarts)?;
        await_state(c, "one", "running", restarts + 1)?;
        await_state(c, "import", "failed", 0)?;
    }
    Ok(())
}

/// The containers outlive the engine. One of them dies, and a drain moves the others.
fn replicas_leave_a_killed_engine(c: &Cluster) -> Result<()> {
    let (first, second) = (c.node(0), c.node(1));
    let pid =
        |name| Ok::<_, anyhow::Error>(second.engine().inspect(name)?["State"]["Pid"].to_string());
    let (web, singleton) = (pid("shop-web-0.g1")?, pid("shop-one-0.g1")?);
    second.host().kill_engine()?;
    ensure!(second.host().command("kill").args(["-9", &web]).status()?.success());
    let has_moved =
        |row: &serde_json::Value| row["state"] == "running" && row["host"] == first.name();
    first.replica_until("shop-web-0", TIMEOUT, has_moved)?;
    ensure!(first.containers("shop")?.len() == 1, "a replica that still serves was moved");

    first.ok(&["node", "drain", second.name()])?;
    first.replica_until("shop-one-0", TIMEOUT, has_moved)?;
    let command = std::fs::read_to_string(format!("/proc/{singleton}/cmdline")).unwrap_or_default();
    ensure!(command.is_empty(), "the singleton runs twice");

    second.host().start_engine()?;
    until_true("the leftovers to go", TIMEOUT, || Ok(second.containers("shop")?.len() == 2))?;
    await_state(c, "seed", "completed", 0)?;
    let moved: Vec<String> =
        first.containers("shop")?.into_iter().map(|container| container.service).collect();
    ensure!(moved == ["one", "web", "worker"], "{moved:?}");
    Ok(())
}
