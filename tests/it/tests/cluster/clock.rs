//! Cluster time stays correct when the leader's clock is off by an hour or by ten years.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::clocks::Clocks;
use jaco_it::{ALL, Cluster, Run, Stack, pause, resident, unix_ms, with_cluster};
use serde_json::json;

/// Clock offsets in seconds: an hour and ten years, ahead and behind.
const OFFSETS: [i64; 4] = [3_600, -3_600, 315_360_000, -315_360_000];

/// Tolerance in seconds, generous for a busy machine.
const TOLERANCE: i64 = 60;

/// Returns the offset of cluster time in seconds, derived from the expiry of a one-hour token.
fn ahead(c: &Cluster, node: usize) -> Result<i64> {
    let token = c.node(node).ok(&["node", "issue-join-token", "--ttl", "1h"])?;
    let end = token["expires_at"].as_str().context("a token without an end")?;
    Ok(from_now(end)? - 3_600)
}

/// Returns the offset of a node's clock in seconds, derived from its newest log line.
fn off(c: &mut Cluster, node: usize) -> Result<i64> {
    let log = fs::read_to_string(c.node_mut(node).daemon().log())?;
    let newest = log.lines().last().and_then(|line| line.split(' ').next());
    from_now(newest.context("an empty log")?)
}

/// Returns the seconds from now until a timestamp.
fn from_now(time: &str) -> Result<i64> {
    let seconds = Run::of(Command::new("date").args(["+%s", "--date", time]))?.exits(0)?;
    let seconds: i64 = seconds.stdout.trim().parse()?;
    Ok(seconds - i64::try_from(unix_ms() / 1_000)?)
}

/// Checks that each member accepts writes and has the correct cluster time.
fn check_cluster_time(c: &Cluster, members: &[usize], what: &str) -> Result<()> {
    for node in members {
        let ahead = ahead(c, *node).with_context(|| format!("{what}, through node {node}"))?;
        ensure!(ahead.abs() < TOLERANCE, "{what}: cluster time is {ahead} s ahead on node {node}");
    }
    Ok(())
}

#[test]
fn cluster_time_ignores_a_leaders_wrong_clock() -> Result<()> {
    with_cluster("clock", 3, 3, |c| {
        // The killed leader stays away for an election, and may be declared down meanwhile.
        let web =
            json!({ "services": { "web": resident(json!({ "deploy": { "replicas": 3 } })) } });
        c.node(0).ok(&["apply", &Stack::new("steady", web)?.path()])?;
        let before = c.containers("steady")?;
        let clocks = Clocks::install(c)?;
        let list_downs = |c: &Cluster| c.node(0).ok(&["audit", "--type", "node_down"]);
        let downs_at_start = list_downs(c)?;
        for seconds in OFFSETS {
            let leader = c.leader(&ALL)?;
            clocks.set(leader, seconds)?;
            // Wait for a few heartbeats, which carry each node's clock.
            pause(Duration::from_secs(5));
            check_cluster_time(c, &ALL, &format!("the leader's clock is {seconds} s off"))?;
            let off = off(c, leader)?;
            ensure!((off - seconds).abs() < TOLERANCE, "the clock is {off} s off, not {seconds}");
            clocks.set(leader, 0)?;
            c.healthy(&ALL)?;
        }
        let downs = list_downs(c)?;
        ensure!(downs == downs_at_start, "a wrong clock got a node declared down: {downs}");

        let leader = c.leader(&ALL)?;
        clocks.set(leader, OFFSETS[2])?;
        c.node_mut(leader).daemon().kill()?;
        let others: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
        // Elect a new leader first, because a quickly restarted daemon could win again.
        c.leader(&others)?;
        c.node_mut(leader).daemon().start_again()?;
        check_cluster_time(c, &others, "a host came back ten years ahead")?;
        clocks.set(leader, 0)?;
        c.healthy(&ALL)?;
        check_cluster_time(c, &ALL, "all clocks are right again")?;
        ensure!(c.containers("steady")? == before, "containers were touched");
        Ok(())
    })
}
