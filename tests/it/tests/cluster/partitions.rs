//! Full and one-way partitions, paused leaders, and loss of quorum.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{ALL, Cluster, Stack, pause, resident, with_cluster, with_writers};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

/// Timeout for a node to detect a partition.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Duration of a one-way cut: several election timeouts.
const CUT: Duration = Duration::from_secs(3);

fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}

/// Writes through the CLI, which retries during an election.
fn write(c: &Cluster, node: usize, replicas: u32) -> Result<jaco_it::Run> {
    c.node(node).json(&["scale", &format!("note/web={replicas}"), "--detach"])
}

fn wanted(c: &Cluster, node: usize) -> Result<Value> {
    Ok(c.node(node).ok(&["status", "note"])?["deployments"][0]["wanted"].clone())
}

#[test]
fn a_cluster_goes_on_where_the_majority_is() -> Result<()> {
    with_cluster("partition", 3, 3, |c| {
        // On a slow machine the one-way cuts last long enough to count as a broken path, and other
        // replicas would rightly leave one of its ends.
        let service = |replicas: u32| {
            resident(
                json!({ "deploy": { "replicas": replicas }, "x-jaco": { "rebalance": false } }),
            )
        };
        let web = |replicas: u32| json!({ "services": { "web": service(replicas) } });
        c.node(0).ok(&["apply", &Stack::new("steady", web(3))?.path()])?;
        c.node(0).ok(&["apply", &Stack::new("note", web(0))?.path()])?;
        let before = c.start_times("steady")?;
        ensure!(before.len() == 3, "{before:#?}");
        let is_untouched = |c: &Cluster, fault: &str| {
            let now = c.start_times("steady")?;
            ensure!(now == before, "{fault} has touched containers: {before:?}\nare now {now:?}");
            Ok(())
        };
        an_isolated_leader_refuses_writes_and_shows_what_it_has(c)?;
        is_untouched(c, "an isolated leader")?;
        a_resumed_leader_serves_no_stale_read(c)?;
        is_untouched(c, "a paused leader")?;
        one_way_cuts_stop_no_node(c)?;
        is_untouched(c, "a one-way cut")?;
        no_write_succeeds_without_a_majority(c)?;
        is_untouched(c, "a lost majority")
    })
}

/// Sends a write without retries and returns its error.
fn write_error(c: &Cluster, node: usize) -> Result<Value> {
    let body = json!({ "services": { "web": 7 } });
    c.node(node).api_error("POST", "/v1/deployments/note/scale", &body)
}

/// Waits until a node reports `quorum_lost` instead of `no_leader`.
fn quorum_lost(c: &Cluster, node: usize) -> Result<()> {
    let error = until("a lost quorum", TIMEOUT, || {
        let error = write_error(c, node)?;
        pause(Duration::from_millis(100));
        Ok((error["code"] != "no_leader").then_some(error))
    })?;
    ensure!(error["code"] == "quorum_lost", "{error:#}");
    for detail in ["reachable", "needed", "hint"] {
        ensure!(!error["details"][detail].is_null(), "no {detail}: {error:#}");
    }
    Ok(())
}

fn an_isolated_leader_refuses_writes_and_shows_what_it_has(c: &Cluster) -> Result<()> {
    let isolated = c.caught_up(&ALL)?;
    let majority = others(isolated);
    c.lab().isolate(c.node(isolated).name())?;
    let next = c.leader(&majority)?;
    write(c, majority[0], 1)?.exits(0)?;
    ensure!(wanted(c, next)? == 1, "the majority's write is not there");

    until_true("the old leader to notice", TIMEOUT, || {
        Ok(c.node(isolated).view()?["leader"].is_null())
    })?;
    let error = write_error(c, isolated)?;
    ensure!(error["code"] == "no_leader", "{error:#}");
    let seen = wanted(c, isolated)?;
    ensure!(seen == 0, "the minority shows {seen}, which was never acknowledged");
    // The CLI retries for ten seconds.
    let error = write(c, isolated, 7)?.exits(1)?.error()?;
    ensure!(["no_leader", "quorum_lost"].contains(&error["code"].as_str().unwrap_or("")));
    quorum_lost(c, isolated)?;
    let error = c.node(isolated).api_error("GET", "/v1/status?consistent=true", &Value::Null)?;
    ensure!(error["code"] == "quorum_lost", "{error:#}");

    c.lab().heal()?;
    c.caught_up(&ALL)?;
    for node in ALL {
        let seen = wanted(c, node)?;
        ensure!(seen == 1, "{} shows {seen} after all", c.node(node).name());
    }
    write(c, isolated, 0)?.exits(0).map(drop)
}

/// A paused leader still has the leader role for a moment after it resumes.
fn a_resumed_leader_serves_no_stale_read(c: &mut Cluster) -> Result<()> {
    let paused = c.caught_up(&ALL)?;
    let majority = others(paused);
    c.node_mut(paused).daemon().pause()?;
    c.leader(&majority)?;
    write(c, majority[0], 1)?.exits(0)?;
    c.node_mut(paused).daemon().resume()?;
    let seen = until("a consistent read of the one that slept", TIMEOUT, || {
        // An error is acceptable; a stale response is not.
        Ok(c.node(paused).api().get("/v1/status?target=note&consistent=true").ok())
    })?;
    ensure!(seen["deployments"][0]["wanted"] == 1, "it showed what was: {seen:#}");
    c.caught_up(&ALL)?;
    write(c, paused, 0)?.exits(0).map(drop)
}

/// Losing one direction of one link is harmless while two of three nodes are connected.
fn one_way_cuts_stop_no_node(c: &Cluster) -> Result<()> {
    for to_follower in [true, false] {
        let leader = c.caught_up(&ALL)?;
        let [follower, other] = others(leader);
        let (from, to) = if to_follower { (leader, follower) } else { (follower, leader) };
        c.lab().cut_one_way(c.node(from).name(), c.node(to).name())?;
        let sockets = [leader, other].map(|node| c.node(node).socket());
        let (writes, ()) = with_writers(&sockets, 2, u64::from(to_follower), || {
            pause(CUT);
            Ok(())
        })?;
        ensure!(writes.unknown() == 0, "{} writes failed", writes.unknown());
        c.lab().heal()?;
        c.caught_up(&ALL)?;
        // The follower that was cut off must have every write.
        writes.verify(c, follower)?;
    }
    Ok(())
}

fn no_write_succeeds_without_a_majority(c: &mut Cluster) -> Result<()> {
    let left = c.caught_up(&ALL)?;
    for lost in others(left) {
        c.node_mut(lost).daemon().kill()?;
    }
    quorum_lost(c, left)?;
    ensure!(wanted(c, left)? == 0, "a refused write took effect");
    for lost in others(left) {
        c.node_mut(lost).daemon().start_again()?;
    }
    c.caught_up(&ALL)?;
    write(c, others(left)[0], 0)?.exits(0).map(drop)
}
