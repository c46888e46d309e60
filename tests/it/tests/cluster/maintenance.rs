//! Planned maintenance fails no request, whether by route, published port or DNS name.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    Cluster, Run, Stack, import_client, pause, served_stack, with_cluster, without_failed_requests,
};
use jaco_lab::until_true;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(40);

#[test]
fn three_hosts_and_then_five_are_maintained_without_a_failed_request() -> Result<()> {
    with_cluster("maintenance", 5, 3, |c| {
        import_client(c)?;
        let stack = Stack::new("shop", served_stack(3))?;
        roll_and_scale(c, &stack)?;
        maintain(c, &stack, 3)?;
        (3..5).try_for_each(|node| c.join(node, 0))?;
        maintain(c, &stack, 5)?;
        a_label_moves_replicas_only_when_asked(c)
    })
}

fn roll_and_scale(c: &mut Cluster, stack: &Stack) -> Result<()> {
    c.node(0).apply(stack)?;
    let nginx = c.node(0).container("shop", "client")?;
    // This request outlasts the minimum drain time, so the rollout has to wait for it.
    let slow = [
        "exec",
        "-e",
        "PROBE_TIMEOUT_MS=20000",
        &nginx.id,
        "/probe",
        "check",
        "http://127.0.0.1/delay?ms=6000",
    ];
    let mut slow = c.node(0).host().docker(slow).spawn()?;
    let mut next = served_stack(3);
    next["services"]["web"]["environment"] = json!({ "VERSION": "2" });
    stack.write(next)?;
    without_failed_requests(c, 0, "a rollout, scaling and a rollback", |c| {
        for change in [
            ["apply", &stack.path()],
            ["scale", "shop/web=6"],
            ["scale", "shop/web=1"],
            ["scale", "shop/web=3"],
            ["rollback", "shop"],
        ] {
            c.node(0).ok(&change)?;
        }
        until_web(c, "the end of the old replicas", |nodes| nodes.len() == 3)
    })?;
    ensure!(slow.wait()?.success(), "a slow request by name was cut off");
    ensure!(c.node(0).container("shop", "client")? == nginx, "nginx was restarted");
    Ok(())
}

fn maintain(c: &mut Cluster, stack: &Stack, size: usize) -> Result<()> {
    let all: Vec<usize> = (0..size).collect();
    c.healthy(&all)?;
    let mut compose = served_stack(size);
    compose["services"]["web"]["deploy"]["update_config"]["parallelism"] = json!(0);
    compose["services"]["web"]["deploy"]["placement"] =
        json!({ "constraints": ["node.labels.web != no"] });
    c.node(0).redeploy(stack, compose)?;
    restart_each_daemon(c, &all)?;

    // Node 0 generates the load, so it cannot be the victim.
    let victim = |c: &Cluster| {
        c.nodes_running("shop", "web")?.pop().filter(|node| *node > 0).context("no replica")
    };
    c.lab().isolate(c.node(victim(c)?).name())?;
    until_web(c, "a replacement", |nodes| nodes.len() > size)?;
    without_failed_requests(c, 0, "the return of a node", |c| {
        c.lab().heal()?;
        c.healthy(&all)?;
        until_web(c, "the end of the duplicate", |nodes| nodes.len() == size)
    })?;
    let emptied = victim(c)?;
    let drained = c.node(emptied).name().to_owned();
    without_failed_requests(c, 0, "a drain", |c| {
        c.node(0).ok(&["node", "drain", &drained]).map(drop)
    })?;
    ensure!(c.node(emptied).containers("shop")?.is_empty(), "{drained} is not empty");
    c.node(0).ok(&["node", "uncordon", &drained]).map(drop)
}

/// Includes the leader, so leadership changes too. No container may be touched.
fn restart_each_daemon(c: &mut Cluster, all: &[usize]) -> Result<()> {
    let before = c.containers("shop")?;
    for node in all.iter().copied() {
        let is_slow = all.len() == 3 && node != c.leader(all)?;
        without_failed_requests(
            c,
            (node + all.len() - 1) % all.len(),
            "the restart of a daemon",
            |c| {
                c.node_mut(node).daemon().stop()?;
                // Keep a follower down for longer than failure detection takes.
                pause(Duration::from_secs(if is_slow { 5 } else { 0 }));
                c.node_mut(node).daemon().start_again()?;
                c.healthy(all).map(drop)
            },
        )?;
    }
    ensure!(c.containers("shop")? == before, "a restart of a daemon moved replicas");
    Ok(())
}

fn a_label_moves_replicas_only_when_asked(c: &mut Cluster) -> Result<()> {
    let host = c.node(0).name().to_owned();
    let labelled = c.node(0).ok(&["node", "label", &host, "web=no"])?;
    ensure!(labelled["constraint_violated"][0].is_string(), "{labelled:#}");
    without_failed_requests(c, 1, "a move by label", |c| {
        c.node(0).ok(&["node", "label", &host, "--apply-now"])?;
        until_web(c, "the move", |nodes| !nodes.contains(&0))
    })?;
    // The engine's resolver still finds the replicas although none is left on this node.
    let nginx = c.node(0).container("shop", "client")?;
    let mut ask =
        c.node(0).host().docker(["exec", &nginx.id, "/probe", "check", "http://127.0.0.1:81/"]);
    Run::of(&mut ask)?.exits(0).map(drop)
}

/// Waits for a condition on the nodes of the running containers of `web`.
fn until_web(c: &Cluster, what: &str, holds: impl Fn(&[usize]) -> bool) -> Result<()> {
    until_true(what, TIMEOUT, || {
        pause(Duration::from_millis(100));
        Ok(holds(&c.nodes_running("shop", "web")?))
    })
}
