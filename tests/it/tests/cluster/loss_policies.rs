//! The policies for a lost node, on real daemons: witness, measured memory, leases, and settings.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Stack, pause, probe, row_of, with_cluster};
use jaco_lab::{output, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(45);

#[test]
fn lost_nodes_are_handled_by_policy() -> Result<()> {
    with_cluster("failover", 3, 2, |c| {
        the_leader_of_two_asks_its_gateway(c)?;
        lost_replicas_wait_for_measured_memory(c)?;
        c.join(2, 0)?;
        c.healthy(&ALL)?;
        a_singleton_never_runs_twice(c)?;
        settings_hold_on_all_nodes(c)
    })
}

/// Applies a deployment while only node 1 is schedulable.
fn apply_on_second(c: &Cluster, others: &[usize], name: &str, compose: Value) -> Result<()> {
    let each = |verb| {
        others
            .iter()
            .try_for_each(|node| c.node(0).ok(&["node", verb, c.node(*node).name()]).map(drop))
    };
    each("cordon")?;
    c.node(0).ok(&["apply", &Stack::new(name, compose)?.path()])?;
    each("uncordon")
}

fn service(options: &Value) -> Value {
    probe(json!({ "x-jaco": options }))
}

fn wait(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    until_true(what, TIMEOUT, || {
        pause(Duration::from_millis(100));
        holds()
    })
}

fn restart_with(c: &mut Cluster, node: usize, reserved_memory: &str) -> Result<()> {
    let daemon = c.node_mut(node).daemon();
    daemon.kill()?;
    daemon.set_env("JACO_NODE_STATUS_INTERVAL", "5s");
    daemon.set_env("JACO_RESERVED_MEMORY", reserved_memory);
    daemon.start_again()
}

/// The third lab host, which has not joined yet, acts as the gateway.
fn the_leader_of_two_asks_its_gateway(c: &mut Cluster) -> Result<()> {
    let row = |c: &Cluster, node: usize| {
        anyhow::Ok(row_of(&c.node(0).view()?, c.node(node).name()).clone())
    };
    apply_on_second(c, &[0], "heavy", json!({ "services": { "web": service(&json!({})) } }))?;
    wait("witness_missing", || Ok(row(c, 0)?["conditions"] == json!(["witness_missing"])))?;
    let gateway = c.node(2).host().address().to_string();
    output(c.node(0).host().command("ip").args(["route", "add", "default", "via", &gateway]))?;
    restart_with(c, 0, "100TiB")?;
    restart_with(c, 1, "0")?;
    c.healthy(&[0, 1])?;
    // The first load samples are taken after 3 s.
    pause(Duration::from_secs(6));
    wait("an answer of the gateway", || Ok(row(c, 0)?["conditions"].is_null()))?;

    c.lab().isolate(c.node(0).name())?;
    pause(Duration::from_secs(8));
    ensure!(row(c, 1)?["status"] == "ready", "a leader without a network blamed its peer");
    // Healing also brings every link up, so it comes first.
    c.lab().heal()?;
    c.node(1).host().link_down()?;
    wait("the peer to be down", || Ok(row(c, 1)?["status"] == "down"))
}

/// All memory of the first node is reserved, and the replica declares none.
fn lost_replicas_wait_for_measured_memory(c: &mut Cluster) -> Result<()> {
    c.node(0).replica_until("heavy-web-0", TIMEOUT, |replica| {
        replica["details"].to_string().contains("insufficient_memory: it used")
    })?;
    c.node(1).host().link_up()?;
    restart_with(c, 0, "0")?;
    c.healthy(&[0, 1]).map(drop)
}

fn a_singleton_never_runs_twice(c: &mut Cluster) -> Result<()> {
    let mut cache = service(&json!({}));
    cache["volumes"] = json!(["cache:/cache"]);
    let services = json!({
        "one": service(&json!({ "singleton": true })),
        "shy": service(&json!({ "partition": { "action": "stop", "grace": "5s" } })),
        "cache": cache,
    });
    let volumes = json!({ "cache": { "x-jaco": { "on_node_loss": "recreate", "grace": "1s" } } });
    apply_on_second(c, &[0, 2], "shop", json!({ "services": services, "volumes": volumes }))?;

    c.lab().isolate(c.node(1).name())?;
    let home = fail_over(c, 1)?;
    ensure!(
        !c.nodes_running("shop", "shy")?.contains(&1),
        "partition: stop runs on in the minority"
    );
    ensure!(c.nodes_running("shop", "cache")?.len() == 2, "the volume was not recreated");
    c.lab().heal()?;
    c.healthy(&ALL)?;

    // With the daemon frozen, only the lease watchdog can stop the singleton.
    c.node_mut(home).daemon().pause()?;
    let next = fail_over(c, home);
    c.node_mut(home).daemon().resume()?;
    c.healthy(&ALL)?;
    ensure!(c.nodes_running("shop", "one")? == [next?], "the old instance started again");
    Ok(())
}

/// Waits until the singleton runs on another node, and returns that node.
fn fail_over(c: &Cluster, from: usize) -> Result<usize> {
    wait("the singleton elsewhere", || {
        let nodes = c.nodes_running("shop", "one")?;
        ensure!(nodes.len() < 2, "the singleton runs on {nodes:?}");
        Ok(nodes.iter().any(|node| *node != from))
    })?;
    c.nodes_running("shop", "one")?.pop().context("the singleton is gone")
}

fn settings_hold_on_all_nodes(c: &Cluster) -> Result<()> {
    c.node(1).json(&["cluster", "set", "rebalance=off", "reschedule_grace=soon"])?.error()?;
    let get =
        |key: &str| anyhow::Ok(c.node(2).ok(&["cluster", "get", key])?["settings"][key].clone());
    ensure!(get("rebalance")?["value"] == "auto", "half of a refused change was applied");
    c.node(1).ok(&["cluster", "set", "reschedule_grace=1h"])?;
    wait("the setting", || Ok(get("reschedule_grace")?["source"] == "cluster"))?;
    let lost = *c.nodes_running("shop", "one")?.first().context("no singleton")?;
    c.lab().isolate(c.node(lost).name())?;
    let is_held = |replica: &Value| replica["details"]["held_by"] == "grace";
    c.node((lost + 1) % 3).replica_until("shop-one-0", TIMEOUT, is_held)?;
    c.lab().heal()
}
