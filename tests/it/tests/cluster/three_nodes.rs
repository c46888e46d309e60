//! A three-node cluster serves the full API on every node and survives the loss of its leader.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Stack, list, pause, probe, resident, row_of, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

fn shop(color: &str, replicas: u32) -> Value {
    let web = json!({ "environment": { "COLOR": color }, "deploy": { "replicas": replicas } });
    json!({ "services": { "web": resident(web) } })
}

fn follower(c: &Cluster) -> Result<usize> {
    let leader = c.leader(&ALL)?;
    ALL.into_iter().find(|node| *node != leader).context("only leaders")
}

#[test]
fn every_node_serves_reads_and_writes_and_a_lost_leader_is_replaced() -> Result<()> {
    with_cluster("cluster", 3, 3, |c| {
        all_nodes_report_the_same_members(c)?;
        let stack = Stack::new("shop", shop("blue", 3))?;
        an_apply_through_a_follower_runs_everywhere(c, &stack)?;
        what_was_written_through_a_follower_is_seen_there(c)?;
        a_leader_that_is_lost_is_replaced_and_comes_back(c).context("a lost leader")
    })
}

fn all_nodes_report_the_same_members(c: &Cluster) -> Result<()> {
    let views = c.nodes().iter().map(jaco_it::Node::view).collect::<Result<Vec<_>>>()?;
    for key in ["cluster_id", "leader", "epoch"] {
        ensure!(views.iter().all(|view| view[key] == views[0][key]), "{key}: {views:#?}");
    }
    for view in &views {
        ensure!(list(&view["nodes"])?.len() == 3, "{view:#}");
        ensure!(view["quorum"] == json!({ "voters": 3, "healthy": 3, "can_lose": 1 }), "{view:#}");
        for (node, name) in ["node-1", "node-2", "node-3"].into_iter().enumerate() {
            let row = row_of(view, name);
            ensure!(row["suffrage"] == "voter" && row["status"] == "ready", "{row:#}");
            let address = format!("{}:7001", c.node(node).host().address());
            ensure!(row["address"] == address.as_str(), "{row:#}");
        }
    }
    for node in ALL {
        let text = c.node(node).jaco(&["cluster", "status"])?.exits(0)?.stdout;
        ensure!(text.matches("[READY, VOTER]").count() == 3, "{text}");
    }
    Ok(())
}

fn an_apply_through_a_follower_runs_everywhere(c: &Cluster, stack: &Stack) -> Result<()> {
    let node = c.node(follower(c)?);
    let applied = node.apply(stack)?;
    ensure!(applied["status"] == "active" && applied["revision"] == 1, "{applied:#}");
    let containers = c.containers("shop")?;
    let hosts: BTreeSet<usize> = containers.iter().map(|(node, _)| *node).collect();
    ensure!(containers.len() == 3 && hosts.len() == 3, "not one on each: {containers:#?}");
    for (node, one) in &containers {
        let url = format!("http://{}:8080/env?name=COLOR", one.address);
        ensure!(c.node(*node).get(&url)?.trim() == "blue", "{one:?}");
    }
    // Every node reports the placement of every replica.
    for asked in c.nodes() {
        let rows = asked.ok(&["status", "shop", "--consistent"])?;
        for (node, one) in &containers {
            let rows = list(&rows["replicas"])?;
            let row = rows.iter().find(|row| row["id"] == one.replica.as_str());
            let row = row.with_context(|| format!("{} does not know {one:?}", asked.name()))?;
            ensure!(row["host"] == c.node(*node).name() && row["state"] == "running", "{row:#}");
        }
    }
    Ok(())
}

/// A follower responds to a write only after applying it. A consistent read on any node sees it.
fn what_was_written_through_a_follower_is_seen_there(c: &Cluster) -> Result<()> {
    let follower = follower(c)?;
    for n in 1..=10 {
        let name = format!("read-{n}");
        let stack =
            Stack::new(&name, json!({ "services": { "web": probe(json!({ "scale": 0 })) } }))?;
        let writer = c.node((follower + n) % 3);
        writer.ok(&["apply", &stack.path(), "--detach"])?;
        let own = writer.api().get(&format!("/v1/deployments/{name}"));
        ensure!(own.is_ok(), "{} does not show its own write: {own:?}", writer.name());
        for other in c.nodes() {
            let seen = other.ok(&["status", "--consistent"])?.to_string();
            ensure!(seen.contains(&name), "{} misses {name}", other.name());
        }
    }
    Ok(())
}

fn replicas_of_a_lost_node_are_reported_lost(c: &mut Cluster) -> Result<()> {
    c.healthy(&ALL)?;
    c.node_mut(2).daemon().kill()?;
    // If that node was the leader, its replica is first lost for the reason `no_leader`.
    until_true("a replica that is lost with its node", TIMEOUT, || {
        let rows = c.node(0).ok(&["ps", "shop"])?;
        let row = rows.as_array().and_then(|rows| rows.iter().find(|row| row["host"] == "node-3"));
        let row = row.with_context(|| format!("{rows:#}"))?;
        Ok(row["state"] == "lost" && row["code"] == "node_lost")
    })?;
    let status = c.node(0).ok(&["status", "shop"])?;
    ensure!(status["deployments"][0]["status"] == "degraded", "{status:#}");
    ensure!(status["deployments"][0]["running"] == 2, "{status:#}");
    c.node(0).json(&["wait", "shop", "--for", "healthy", "--timeout", "1s"])?.exits(3)?;
    c.node_mut(2).daemon().start_again()
}

fn a_leader_that_is_lost_is_replaced_and_comes_back(c: &mut Cluster) -> Result<()> {
    let before = c.start_times("shop")?;
    for is_planned in [false, true, false] {
        let leader = c.healthy(&ALL)?;
        let rest: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
        if is_planned {
            c.node_mut(leader).daemon().stop()?;
            // A graceful stop transfers leadership before exiting.
            let view = c.node(rest[0]).view()?;
            let lost = c.node(leader).name();
            ensure!(view["leader"].is_string() && view["leader"] != lost, "{view:#}");
        } else {
            c.node_mut(leader).daemon().kill()?;
        }
        // The CLI retries until the election is over.
        let note = format!("without-{leader}-{is_planned}");
        let stack = Stack::new(&note, shop("red", 0))?;
        c.node(rest[0]).ok(&["apply", &stack.path(), "--detach"])?;
        let next = c.leader(&rest)?;
        ensure!(next != leader);
        ensure!(c.start_times("shop")? == before, "containers were touched");
        c.node_mut(leader).daemon().start_again()?;
        c.node(leader).wait_until_ready()?;
        let seen = c.node(leader).ok(&["status", &note, "--consistent"])?;
        ensure!(seen["deployments"][0]["name"] == note.as_str(), "{seen:#}");
    }
    replicas_of_a_lost_node_are_reported_lost(c)?;
    c.healthy(&ALL)?;
    c.node(0).ok(&["wait", "shop", "--timeout", "30s"])?;
    ensure!(c.start_times("shop")? == before, "containers were touched");
    // An idle cluster writes no log entries.
    until_true("an index that stays", TIMEOUT, || {
        let index = c.node(0).raft_index()?;
        pause(Duration::from_secs(3));
        Ok(c.node(0).raft_index()? == index)
    })
}
