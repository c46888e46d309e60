//! Joining and leaving a cluster, and the error codes of rejected attempts.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use jaco_it::cluster::node_identity;
use jaco_it::{
    Cluster, ReplicaWatch, Run, checked, checked_by_node, list, pause, row_of, with_cluster,
};
use serde_json::{Value, json};

/// Repetitions of the race for one token.
const RACES: usize = 3;

fn expect_error(run: Run, code: &str) -> Result<Value> {
    let error = run.exits(1)?.error()?;
    ensure!(error["code"] == code, "{code} wanted: {error:#}");
    Ok(error)
}

#[test]
fn invalid_joins_are_rejected_with_their_error_codes() -> Result<()> {
    with_cluster("join", 4, 1, |c| {
        // Node 1 forms a separate cluster; nodes 2 and 3 stay uninitialized.
        c.node(1).init("other")?;
        another_clusters_join_api_never_gets_the_secret(c)?;
        node_identity::check(&[c.node(0), c.node(2)])?;
        a_new_api_address_enters_the_certificate(c)?;
        invalid_tokens_are_rejected(c)?;
        node_1_starts_over(c)?;
        (0..RACES).try_for_each(|_| one_token_lets_one_in(c))
    })
}

fn another_clusters_join_api_never_gets_the_secret(c: &Cluster) -> Result<()> {
    let token = c.token(0)?;
    let error = expect_error(c.join_with(2, 1, &token)?, "ca_digest_mismatch")?;
    for detail in ["expected", "got"] {
        ensure!(error["details"][detail].is_string(), "{error:#}");
    }
    ensure!(error["details"]["expected"] != error["details"]["got"], "{error:#}");
    let view = c.node(2).view()?;
    ensure!(view["initialized"] == false, "a refused join left something: {view:#}");
    // The secret was never sent, so the token is still valid.
    c.join_with(2, 0, &token)?.exits(0)?;

    let error = expect_error(c.join_with(3, 0, &token)?, "token_invalid")?;
    ensure!(error["details"]["reason"] == "consumed", "{error:#}");
    let error = expect_error(c.join_with(2, 0, &c.token(0)?)?, "cluster_already_initialized")?;
    ensure!(error["details"]["cluster_id"].is_string(), "{error:#}");
    Ok(())
}

fn a_new_api_address_enters_the_certificate(c: &mut Cluster) -> Result<()> {
    c.node_mut(2).daemon().restart_with(&[("JACO_API_LISTEN", "127.0.0.2:7000")])?;
    node_identity::wait_for_name(c.node(2), "127.0.0.2", "127.0.0.2:7000")?;
    c.healthy(&[0, 2]).map(drop)
}

fn invalid_tokens_are_rejected(c: &Cluster) -> Result<()> {
    let brief = c.node(0).ok(&["node", "issue-join-token", "--ttl", "1s"])?;
    let brief = brief["token"].as_str().context("no token")?;
    let good = c.token(0)?;
    for malformed in ["x", "JACO1-a-b", &good[..good.len() - 1], &good.replace("JACO1", "JACO2")] {
        let error = expect_error(c.join_with(3, 0, malformed)?, "token_invalid")?;
        ensure!(error["details"]["reason"] == "malformed", "{malformed}: {error:#}");
    }
    // A token with this cluster's CA digest but an unknown secret.
    let (rest, secret) = good.rsplit_once('-').context("no secret")?;
    let reversed: String = secret.chars().rev().collect();
    let unknown = expect_error(c.join_with(3, 0, &format!("{rest}-{reversed}"))?, "token_invalid");
    // The reversed secret may have non-zero padding bits, which makes it malformed.
    let reason = unknown?["details"]["reason"].clone();
    ensure!(reason == "unknown" || reason == "malformed", "{reason}");

    let nowhere = format!("{}:7999", c.node(0).host().address());
    let call = ["node", "join", "--peer", &nowhere, "--token", &good];
    expect_error(c.node(3).json(&call)?, "unreachable")?;
    pause(Duration::from_millis(1_500));
    let error = expect_error(c.join_with(3, 0, brief)?, "token_invalid")?;
    ensure!(error["details"]["reason"] == "expired", "{error:#}");
    let view = c.node(3).view()?;
    ensure!(view["initialized"] == false, "a refused join left something: {view:#}");
    ensure!(list(&c.node(0).view()?["nodes"])?.len() == 2, "a refused join made a member");
    Ok(())
}

/// Resets node 1 by wiping its data, because the last member cannot be removed.
fn node_1_starts_over(c: &mut Cluster) -> Result<()> {
    let error = c.node(1).fails(1, &["node", "remove", "node-2"])?;
    ensure!(error["code"] == "would_lose_quorum", "{error:#}");
    let error = c.node(1).fails(1, &["node", "remove", "node-9"])?;
    ensure!(error["code"] == "not_found" && error["details"]["suggestion"] == "node-2", "{error}");
    c.node_mut(1).daemon().kill()?;
    fs::remove_dir_all(c.node(1).daemon_dir())?;
    c.node_mut(1).daemon().start_again()
}

/// Two nodes join concurrently with the same token, through different members.
fn one_token_lets_one_in(c: &mut Cluster) -> Result<()> {
    let token = c.token(0)?;
    let (one, other) = thread::scope(|scope| {
        let join = |node, through| c.join_with(node, through, &token);
        let one = scope.spawn(move || join(1, 0));
        let other = join(3, 2);
        (one.join().map_err(|_| anyhow!("a join panicked")), other)
    });
    let (one, other) = (one??, other?);
    let (winner, lost) = match (one.code, other.code) {
        (Some(0), Some(1)) => (1, other),
        (Some(1), Some(0)) => (3, one),
        _ => bail!("one winner wanted: {one:#?} {other:#?}"),
    };
    let error = expect_error(lost, "token_invalid")?;
    ensure!(error["details"]["reason"] == "consumed", "{error:#}");
    c.healthy(&[0, 2, winner])?;
    c.remove(winner, 2)?;
    c.healthy(&[0, 2]).map(drop)
}

#[test]
fn a_node_leaves_without_a_gap_and_a_dead_one_by_force() -> Result<()> {
    with_cluster("leave", 3, 3, |c| {
        let web = checked(json!({ "deploy": { "replicas": 3 } }));
        c.node(0).deploy("shop", json!({ "services": { "web": web } }))?;
        let holder = a_volume_blocks_the_removal_of_its_node(c)?;
        let leader = c.leader(&[0, 1, 2])?;
        let leaver = if holder == leader { (leader + 1) % 3 } else { leader };
        let stays: Vec<usize> = (0..3).filter(|node| *node != leaver).collect();

        let (watch, ()) = ReplicaWatch::during(&c.engines(), "shop", "web", || {
            let name = c.node(leaver).name();
            c.node(stays[0]).ok(&["node", "remove", name]).map(drop)
        })?;
        ensure!(watch.lowest >= 3, "a replica was missing: {watch:?}");
        c.node_mut(leaver).restart_after_removal()?;
        let left = c.node(leaver).engine().containers()?;
        ensure!(left.is_empty(), "the removed node still runs {left:#?}");
        c.healthy(&stays)?;
        c.node(stays[1]).ok(&["wait", "shop", "--timeout", "60s"])?;
        ensure!(c.containers("shop")?.len() == 3, "{:#?}", c.containers("shop"));

        c.join(leaver, stays[1])?;
        c.healthy(&[0, 1, 2])?;
        a_dead_one_is_removed_by_force(c, holder)
    })
}

/// Returns the node that holds the volume.
fn a_volume_blocks_the_removal_of_its_node(c: &Cluster) -> Result<usize> {
    let store = checked_by_node(json!({ "volumes": ["data:/data"] }));
    let compose = json!({ "services": { "store": store }, "volumes": { "data": {} } });
    c.node(1).deploy("pinned", compose)?;
    let (holder, _) = c.containers("pinned")?.pop().context("no container")?;
    let name = c.node(holder).name();
    let error = c.node(2).fails(1, &["node", "remove", name])?;
    ensure!(error["code"] == "in_use" && error["details"]["by"] == "pinned-store-0", "{error:#}");
    let row = c.node(0).view()?;
    ensure!(row_of(&row, name)["schedulable"] == true, "a refused removal left a mark: {row:#}");
    Ok(holder)
}

fn a_dead_one_is_removed_by_force(c: &mut Cluster, holder: usize) -> Result<()> {
    let dead = (holder + 1) % 3;
    let stays: Vec<usize> = (0..3).filter(|node| *node != dead).collect();
    let name = c.node(dead).name().to_owned();
    c.node_mut(dead).daemon().kill()?;
    c.await_down(dead, stays[0])?;
    // Removing the other live node would lose the quorum.
    let other = c.node(stays[1]).name();
    let error = c.node(stays[0]).fails(1, &["node", "remove", "--force", other])?;
    ensure!(error["code"] == "would_lose_quorum", "{error:#}");
    c.node(stays[0]).ok(&["node", "remove", "--force", &name])?;
    c.healthy(&stays)?;
    // The dead node missed its removal and discovers it at startup.
    c.node_mut(dead).daemon().spawn()?;
    c.node_mut(dead).restart_after_removal()?;
    let left = c.node(dead).engine().containers()?;
    ensure!(left.is_empty(), "the removed node still runs {left:#?}");
    c.join(dead, stays[0])?;
    c.healthy(&[0, 1, 2]).map(drop)
}
