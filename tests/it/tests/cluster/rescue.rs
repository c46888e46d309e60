//! Rescues by the manual: a lost majority that returns, two rescuers, and the learner of two nodes.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::deploy::shop;
use jaco_it::{
    ALL, Cluster, Runbook, Stack, jaco_binary, resident, with_classic_store, with_cluster,
};
use jaco_lab::{Release, until_true};
use serde_json::{Value, json};

fn apply_shop(c: &Cluster, replicas: usize) -> Result<()> {
    let mut compose =
        json!({ "services": { "web": resident(json!({ "deploy": { "replicas": replicas } })) } });
    let stack = Stack::new("shop", json!({}))?;
    shop::add_content(c, &stack, &mut compose)?;
    c.node(0).redeploy(&stack, compose).map(drop)
}

/// Waits until these nodes are a healthy cluster of this epoch.
fn reach_epoch(c: &mut Cluster, nodes: &[usize], epoch: u64) -> Result<()> {
    c.supervise("the new epoch", |c| {
        let is_there = |node: &usize| c.node(*node).view().is_ok_and(|view| view["epoch"] == epoch);
        Ok(nodes.iter().all(is_there).then_some(()))
    })?;
    c.healthy(nodes).map(drop)
}

/// Returns the node's error if it is `epoch_conflict`.
fn conflict(c: &Cluster, node: usize) -> Option<Value> {
    let error = c.node(node).api_error("GET", "/v1/cluster", &Value::Null).ok();
    error.filter(|error| error["code"] == "epoch_conflict")
}

#[test]
fn a_survivor_goes_on_and_the_others_follow_or_say_why_not() -> Result<()> {
    with_cluster("home", 3, 3, |c| {
        let manual = Runbook::new()?;
        apply_shop(c, 3)?;
        let containers = c.start_times("shop")?;
        ensure!(
            c.node(0).api_error("POST", "/v1/cluster/recover", &json!({}))?["code"] == "conflict"
        );
        two_are_lost_and_return_together(c, &manual)?;
        the_majority_was_only_cut_off(c, &manual)?;
        two_survivors_are_rescued(c, &manual)?;
        ensure!(c.start_times("shop")? == containers, "containers were replaced");
        c.nodes().iter().try_for_each(|node| shop::check_content(node).map(drop))?;
        a_disk_and_a_host_are_lost(c, &manual)?;
        a_removed_node_returns(c, &manual)
    })
}

fn two_are_lost_and_return_together(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    c.caught_up(&ALL)?;
    [1, 2].into_iter().try_for_each(|node| c.node_mut(node).daemon().kill())?;
    let error = c.node(0).fails(1, &["network", "create", "refused"])?;
    ensure!(error["details"]["hint"].to_string().contains("cluster recover"), "{error:#}");
    let backup = manual.shell(c, 0, "jaco backup --output leaderless")?.exits(0)?;
    ensure!(backup.stderr.contains("no leader"), "{backup:?}");
    ensure!(
        c.node(0).fails(1, &["cluster", "recover", "--confirm", "other"])?["code"]
            == "validation_failed"
    );
    let output = manual.run(c, "reference/failures.md#Lost majority", &[0, 0])?;
    ensure!(output.contains("node-1 continues the cluster in epoch 2"), "{output}");
    c.node(0).ok(&["network", "create", "after-the-rescue"])?;
    [1, 2].into_iter().try_for_each(|node| c.node_mut(node).daemon().spawn())?;
    reach_epoch(c, &ALL, 2)?;
    ensure!(c.node(2).jaco(&["network", "ls"])?.stdout.contains("after-the-rescue"));
    Ok(())
}

fn the_majority_was_only_cut_off(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    c.lab().isolate("node-1")?;
    c.leader(&[1, 2])?;
    manual.run(c, "reference/failures.md#Lost majority", &[0, 0])?;
    c.node(1).ok(&["network", "create", "on-the-old-side"])?;
    c.lab().heal()?;
    for node in [1, 2] {
        c.supervise("a conflict", |c| Ok(conflict(c, node)))?;
        let output = manual.run(c, "reference/failures.md#Partition", &[node])?;
        ensure!(
            output.contains("network_create") && output.contains("on-the-old-side"),
            "{output}"
        );
    }
    reach_epoch(c, &ALL, 3)?;
    ensure!(!c.node(1).jaco(&["network", "ls"])?.stdout.contains("on-the-old-side"));
    Ok(())
}

fn two_survivors_are_rescued(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    c.node_mut(2).daemon().kill()?;
    c.lab().cut("node-1", "node-2")?;
    for node in [0, 1] {
        manual.shell(c, node, "jaco cluster recover --confirm home")?.exits(0)?;
        c.node(node).ok(&["network", "create", &format!("side-{node}")])?;
    }
    c.lab().heal()?;
    let (loser, error) = c.supervise("a conflict", |c| {
        Ok([0, 1].into_iter().find_map(|node| Some((node, conflict(c, node)?))))
    })?;
    ensure!(
        error["details"]["commands"].to_string().contains(&format!("side-{loser}")),
        "{error:#}"
    );
    c.node(1 - loser).ok(&["network", "create", "the-other-side-goes-on"])?;
    manual.run(c, "reference/failures.md#Partition", &[loser])?;
    c.node_mut(2).daemon().spawn()?;
    reach_epoch(c, &ALL, 4)
}

fn a_disk_and_a_host_are_lost(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    for (lost, block, hosts) in [
        ("raft", "reference/failures.md#Lost disk", &[2][..]),
        ("", "reference/failures.md#Lost host", &[0, 2]),
    ] {
        c.node_mut(2).daemon().kill()?;
        fs::remove_dir_all(c.node(2).daemon_dir().join(lost))?;
        c.node_mut(2).daemon().start_again()?;
        manual.run(c, block, hosts)?;
        reach_epoch(c, &ALL, 4)?;
    }
    Ok(())
}

fn a_removed_node_returns(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    ensure!(!c.node(1).containers("shop")?.is_empty());
    [1, 2].into_iter().try_for_each(|node| c.node_mut(node).daemon().kill())?;
    manual
        .shell(c, 0, "jaco cluster recover --confirm home && jaco node remove --force node-2")?
        .exits(0)?;
    c.node_mut(1).daemon().spawn()?;
    c.supervise("the node to be left behind", |c| {
        let error = c.node(1).api_error("GET", "/v1/cluster", &Value::Null).unwrap_or_default();
        Ok(error["message"].to_string().contains("without this node").then_some(()))
    })?;
    ensure!(c.node(1).containers("shop")?.is_empty(), "a removed node runs containers");
    let join = format!("jaco node join --peer {} --token {}", c.join_address(0), c.token(0)?);
    manual.shell(c, 1, &join)?.exits(0).map(drop)
}

#[test]
fn the_learner_of_a_cluster_of_release_0_9_is_rescued_with_its_daemon_stopped() -> Result<()> {
    with_classic_store(&Release::LAST.binary()?, "home", 2, 2, |c| {
        let manual = Runbook::new()?;
        apply_shop(c, 2)?;
        let containers = c.start_times("shop")?;
        for node in [1, 0] {
            c.node_mut(node).daemon().restart_as(&jaco_binary()?)?;
        }
        let voter = c.healthy(&[0, 1])?;
        let backup = "jaco backup --images none --output old && jaco restore --check --input old";
        manual.shell(c, voter, backup)?.exits(0)?;
        let learner = 1 - voter;
        c.node_mut(voter).daemon().kill()?;
        the_learner_misses_its_leader(c, learner)?;
        c.node_mut(learner).daemon().kill()?;
        manual.run(c, "reference/failures.md#Lost majority", &[learner, learner])?;
        c.node_mut(learner).daemon().start_again()?;
        c.node(learner).ok(&["network", "create", "alone"])?;
        c.node_mut(voter).daemon().spawn()?;
        reach_epoch(c, &[0, 1], 2)?;
        ensure!(c.node(voter).view()?["features"]["level"] == Release::LAST.level);
        ensure!(c.start_times("shop")? == containers, "containers were replaced");
        Ok(())
    })
}

/// The learner names the loss of the only voter, and the way out.
fn the_learner_misses_its_leader(c: &Cluster, learner: usize) -> Result<()> {
    until_true("the learner to miss its leader", Duration::from_secs(60), || {
        Ok(c.node(learner).view()?["leader"].as_str().is_none_or(str::is_empty))
    })?;
    let error = c.node(learner).fails(1, &["network", "create", "refused"])?;
    ensure!(error["code"] == "quorum_lost", "{error:#}");
    ensure!(error["details"]["hint"].to_string().contains("jaco cluster recover"), "{error:#}");
    Ok(())
}
