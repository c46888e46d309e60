//! Members with a wiped, cloned, full or frozen disk, or a flushed firewall: errors and recovery.

mod unfit;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Container, pause, resident, row_of, with_cluster, with_writers};
use jaco_lab::{output, until, until_true};
use serde_json::json;

/// Timeout for failure detection and rescheduling.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Returns (replica, container ID) for each container on a node.
fn on(c: &Cluster, node: usize) -> Result<Vec<(String, String)>> {
    let all: Vec<Container> = c.node(node).containers("shop")?;
    Ok(all.into_iter().map(|one| (one.replica, one.id)).collect())
}

#[test]
fn a_member_that_lost_its_disk_comes_back_under_another_id() -> Result<()> {
    with_cluster("wiped", 3, 3, |c| {
        // On a busy machine, a rejoin can take longer than the wait for a lost node.
        let web = resident(json!({ "deploy": { "replicas": 3 } }));
        c.node(0).deploy("shop", json!({ "services": { "web": web } }))?;
        // First a follower, then the leader.
        for leads in [false, true] {
            let leader = c.healthy(&ALL)?;
            let wiped = if leads { leader } else { (leader + 1) % 3 };
            without_its_log(c, wiped)?;
        }
        let leader = c.healthy(&ALL)?;
        without_anything(c, (leader + 1) % 3)
    })
}

/// Wipes only the raft directory. The node keeps its identity but must not vote again.
fn without_its_log(c: &mut Cluster, wiped: usize) -> Result<()> {
    let (before, marker) = (on(c, wiped)?, c.node(wiped).marker()?);
    ensure!(before.len() == 1, "{before:?}");
    c.node_mut(wiped).daemon().kill()?;
    fs::remove_dir_all(c.node(wiped).daemon_dir().join("raft"))?;
    c.node_mut(wiped).daemon().start_again()?;
    for call in ["/v1/status", "/v1/nodes", "/v1/cluster"] {
        let error = c.node(wiped).api_error("GET", call, &json!(null))?;
        ensure!(error["code"] == "storage_failed", "{error:#}");
        ensure!(error["details"]["hint"] == "jaco node rejoin", "{error:#}");
        ensure!(error["details"]["host"] == c.node(wiped).name(), "{error:#}");
    }
    let error = c.node(wiped).fails(1, &["status"])?;
    ensure!(error["code"] == "storage_failed", "{error:#}");
    let rest: Vec<usize> = ALL.into_iter().filter(|node| *node != wiped).collect();
    c.leader(&rest)?;
    ensure!(on(c, wiped)? == before, "a node without its log touched its containers");

    c.node(wiped).ok(&["node", "rejoin"])?;
    c.healthy(&ALL)?;
    let now = c.node(wiped).marker()?;
    ensure!(now["node_id"] == marker["node_id"], "another node: {now:#} {marker:#}");
    ensure!(now["raft_id"] != marker["raft_id"], "the same raft id: {now:#}");
    ensure!(on(c, wiped)? == before, "containers changed");
    let again = c.node(wiped).api_error("POST", "/v1/cluster/rejoin", &json!({}))?;
    ensure!(again["code"] == "node_already_member", "{again:#}");
    Ok(())
}

/// Wipes the whole data directory. The host becomes a new node whose name is already taken.
fn without_anything(c: &mut Cluster, wiped: usize) -> Result<()> {
    let name = c.node(wiped).name().to_owned();
    let other = (wiped + 1) % 3;
    let marker = c.node(wiped).marker()?;
    c.node_mut(wiped).daemon().kill()?;
    fs::remove_dir_all(c.node(wiped).daemon_dir())?;
    c.node_mut(wiped).daemon().start_again()?;

    let token = c.token(other)?;
    let error = c.join_with(wiped, other, &token)?.exits(1)?.error()?;
    ensure!(error["code"] == "node_already_member", "{error:#}");
    ensure!(error["details"]["host"] == name.as_str(), "{error:#}");
    let hint = error["details"]["hint"].as_str().unwrap_or_default();
    ensure!(hint.contains(&format!("jaco node remove --force {name}")), "{error:#}");

    c.await_down(wiped, other)?;
    c.node(other).ok(&["node", "remove", "--force", &name])?;
    // The rejected join did not consume the token.
    c.join_with(wiped, other, &token)?.exits(0)?;
    c.healthy(&ALL)?;
    let now = c.node(wiped).marker()?;
    ensure!(now["node_id"] != marker["node_id"], "the same node: {now:#}");
    ensure!(now["raft_id"] != marker["raft_id"], "the same raft id: {now:#}");
    c.node(other).ok(&["wait", "shop", "--timeout", "60s"])?;
    // The old node's containers are orphans and must be removed.
    until_true("three containers", TIMEOUT, || Ok(c.containers("shop")?.len() == 3))
        .with_context(|| format!("{:#?}", c.containers("shop")))
}

const ORIGINAL: usize = 2;
const CLONE: usize = 3;

#[test]
fn of_two_hosts_with_one_disk_the_cluster_keeps_the_one_that_it_has() -> Result<()> {
    with_cluster("cloned", 4, 3, |c| {
        clone_the_disk(c)?;
        c.node(0).ok(&["network", "create", "after-the-clone"])?;
        let marker = c.node(ORIGINAL).marker()?;
        c.node_mut(CLONE).daemon().start_again()?;
        is_fenced_for(c, CLONE, ORIGINAL)?;
        let refusal = c.node(CLONE).fails(1, &["node", "rejoin"])?;
        ensure!(refusal["code"] == "node_fenced", "{refusal:#}");
        c.healthy(&ALL)?;
        ensure!(c.node(ORIGINAL).marker()? == marker, "the original has rejoined");

        // The user lets the clone take over. Then the original returns, with an intact log.
        replace(c, ORIGINAL, CLONE)?;
        c.node_mut(ORIGINAL).daemon().start_again()?;
        is_fenced_for(c, ORIGINAL, CLONE)?;
        is_member_at(c, CLONE)?;
        replace(c, CLONE, ORIGINAL)
    })
}

fn clone_the_disk(c: &mut Cluster) -> Result<()> {
    c.node_mut(CLONE).daemon().kill()?;
    c.node_mut(ORIGINAL).daemon().stop()?;
    let (from, to) = (c.node(ORIGINAL).daemon_dir(), c.node(CLONE).daemon_dir());
    fs::remove_dir_all(&to)?;
    output(Command::new("cp").arg("-a").args([from, to]))?;
    let name = c.node(ORIGINAL).name().to_owned();
    c.node_mut(CLONE).daemon().set_env("JACO_NODE_NAME", &name);
    c.node_mut(ORIGINAL).daemon().start_again()?;
    c.healthy(&ALL).map(drop)
}

fn is_fenced_for(c: &mut Cluster, fenced: usize, member: usize) -> Result<()> {
    let error = c.supervise("the fence", |c| {
        let error = c.node(fenced).api_error("GET", "/v1/status", &json!(null)).ok();
        Ok(error.filter(|error| error["code"] == "node_fenced"))
    })?;
    let message = error["message"].as_str().unwrap_or_default();
    let address = c.node(member).host().address().to_string();
    ensure!(message.contains("two hosts") && message.contains(&address), "{error:#}");
    Ok(())
}

/// Follows the hint of the fence.
fn replace(c: &mut Cluster, member: usize, fenced: usize) -> Result<()> {
    c.node_mut(member).daemon().kill()?;
    c.leader(&[0, 1])?;
    c.node(fenced).ok(&["node", "rejoin"])?;
    is_member_at(c, fenced)
}

fn is_member_at(c: &Cluster, host: usize) -> Result<()> {
    let address = format!("{}:7001", c.node(host).host().address());
    until_true("the member at its address", TIMEOUT, || {
        let view = c.node(0).view()?;
        let row = row_of(&view, c.node(ORIGINAL).name());
        let is_there = row["status"] == "ready" && row["address"] == address.as_str();
        Ok(is_there && view["quorum"]["healthy"] == 3)
    })
}

/// Time for which the disk stays full.
const FULL: Duration = Duration::from_secs(4);

#[test]
fn a_full_disk_stops_one_member_and_no_write() -> Result<()> {
    with_cluster("full", 3, 2, |c| {
        let disk = c.node_mut(2).restart_on_small_disk(64 << 20)?;
        c.join(2, 0)?;
        c.healthy(&ALL)?;
        let (writes, ()) = with_writers(&c.sockets(), 2, 1, || {
            disk.fill()?;
            pause(FULL);
            c.leader(&[0, 1]).map(drop)
        })?;
        ensure!(writes.unknown() == 0, "{} writes failed", writes.unknown());
        // The daemon keeps serving its last state, and exits for a restart once there is space.
        ensure!(c.node_mut(2).daemon().exit_code()?.is_none(), "a full disk ended the daemon");
        disk.free()?;
        let code = until("the end of the daemon", TIMEOUT, || c.node_mut(2).daemon().exit_code())?;
        ensure!(code == EXIT_DISK, "the daemon ended with {code}");
        c.node_mut(2).daemon().start_again()?;
        c.caught_up(&ALL)?;
        writes.verify(c, 2)
    })
}

/// Exit code of a daemon whose disk failed.
const EXIT_DISK: i32 = 74;
