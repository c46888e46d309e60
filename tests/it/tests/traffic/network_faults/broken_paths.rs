//! A broken path between two live nodes is seen from every node, and is worked around.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{ALL, Cluster, probe, with_cluster};
use jaco_lab::{until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(2);

#[test]
fn replicas_and_the_lead_leave_a_broken_path() -> Result<()> {
    with_cluster("paths", 3, 3, |c| {
        let services = json!({
            "web": probe(json!({ "deploy": { "replicas": 3 } })),
            "db": probe(json!({ "volumes": ["data:/data"] })),
        });
        c.node(0).deploy("shop", json!({ "services": services, "volumes": { "data": {} } }))?;
        replicas_leave_the_end_without_data(c)?;
        a_leader_that_misses_a_node_gives_way(c)
    })
}

fn replicas_leave_the_end_without_data(c: &Cluster) -> Result<()> {
    let db = c.nodes_running("shop", "db")?[0];
    let far = (db + 1) % 3;
    await_database(c)?;
    c.lab().traffic(&[51820]).cut_one_way(c.node(far).name(), c.node(db).name())?;
    ensure!(nodes_that_miss_the_database(c)? == [far], "the cut has no effect");
    await_problem(c, [db, far])?;
    until_true("the replicas to leave", TIMEOUT, || {
        let nodes = c.nodes_running("shop", "web")?;
        Ok(nodes.len() == 3 && !nodes.contains(&far))
    })?;
    await_database(c)?;
    let list = c.node((db + 2) % 3).jaco(&["node", "ls"])?.exits(0)?.stdout;
    ensure!(list.matches("PATH_BROKEN").count() == 2 && list.contains("AVOIDED"), "{list}");
    c.lab().heal()?;
    for node in ALL {
        until_true("the problem to end", TIMEOUT, || Ok(problem(c, node)?.is_none()))?;
    }
    Ok(())
}

fn a_leader_that_misses_a_node_gives_way(c: &Cluster) -> Result<()> {
    let leader = c.caught_up(&ALL)?;
    let far = (leader + 1) % 3;
    c.lab().cut(c.node(leader).name(), c.node(far).name())?;
    until_true("the third node to lead", TIMEOUT, || {
        Ok(c.agreed_leader(&ALL) == Some((leader + 2) % 3))
    })?;
    await_problem(c, [leader, far])?;
    c.lab().heal()
}

fn await_database(c: &Cluster) -> Result<()> {
    until_true("each replica to reach the database", TIMEOUT, || {
        Ok(nodes_that_miss_the_database(c)?.is_empty())
    })
}

/// Sends a request from each replica of `web` to `db`.
fn nodes_that_miss_the_database(c: &Cluster) -> Result<Vec<usize>> {
    let mut nodes = Vec::new();
    for (node, container) in c.containers("shop")? {
        if container.service == "web" && container.state == "running" {
            let request =
                c.node(node).exec(&container.id, &["client", "get", "http://db:8080/"])?;
            if request.code != Some(0) {
                nodes.push(node);
            }
        }
    }
    Ok(nodes)
}

/// Waits until every node has a problem that names both ends.
fn await_problem(c: &Cluster, ends: [usize; 2]) -> Result<()> {
    for node in ALL {
        let summary = until("a broken path", TIMEOUT, || problem(c, node))?;
        ensure!(ends.iter().all(|&end| summary.contains(c.node(end).name())), "{summary}");
    }
    Ok(())
}

fn problem(c: &Cluster, node: usize) -> Result<Option<String>> {
    let problems = c.node(node).problems("path_broken")?;
    Ok(problems.first().map(|problem| problem["summary"].to_string()))
}
