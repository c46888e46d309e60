//! The leader is killed in each phase of a check. The commit gets one revision and one migration.

use super::project::{Git, TIMEOUT};
use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Node, probe, with_cluster};
use jaco_lab::{GitBehaviour, until_every, until_true};
use serde_json::{Value, json};
use std::time::Duration;

/// An agent lives for a fraction of a second.
const LOOK_EVERY: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    InTheFetch,
    BeforeTheEntry,
    AfterTheEntry,
}

#[test]
fn a_commit_is_applied_once_whenever_the_leader_is_killed() -> Result<()> {
    with_cluster("follow-leaders", 3, 0, |cluster| {
        let git = Git::start(cluster, 3)?;
        let follower = (cluster.healthy(&ALL)? + 1) % ALL.len();
        let shop = git.project(cluster.node(follower), "shop");
        shop.push(&compose())?;
        shop.add("")?.exits(0)?;
        for phase in [Phase::InTheFetch, Phase::BeforeTheEntry, Phase::AfterTheEntry] {
            push_and_kill(cluster, &git, phase).with_context(|| format!("{phase:?}"))?;
        }
        Ok(())
    })
}

/// Each commit changes both services.
fn compose() -> Value {
    let environment = json!({ "COMMIT": "${JACO_COMMIT}" });
    let migrate = json!({ "environment": environment, "command": ["job", "2000", "0"] });
    let depends_on = json!({ "migrate": { "condition": "service_completed_successfully" } });
    let web = json!({ "environment": environment, "depends_on": depends_on });
    json!({ "services": { "migrate": probe(migrate), "web": probe(web) } })
}

fn push_and_kill(cluster: &mut Cluster, git: &Git, phase: Phase) -> Result<()> {
    let leader = cluster.healthy(&ALL)?;
    let others = Vec::from_iter(ALL.into_iter().filter(|node| *node != leader));
    let revisions = |cluster: &Cluster| git.project(cluster.node(others[0]), "shop").history();
    let before = revisions(cluster)?.len();
    let fetches = git.server.fetches()?;
    wait_until_no_agent_is_left(cluster)?;
    if phase == Phase::InTheFetch {
        git.server.behave(GitBehaviour::StalledPack)?;
    }
    let head = git.push()?;
    until_every("the phase", TIMEOUT, LOOK_EVERY, || {
        let is_reached = match phase {
            Phase::InTheFetch => git.server.fetches()? > fetches,
            Phase::BeforeTheEntry => has_agent(cluster.node(leader))?,
            Phase::AfterTheEntry => revisions(cluster)?.len() > before,
        };
        Ok(is_reached.then_some(()))
    })?;
    cluster.node_mut(leader).daemon().kill()?;
    let has_entry = revisions(cluster)?.len() > before;
    ensure!(has_entry == (phase == Phase::AfterTheEntry), "the kill has missed its phase");
    git.server.behave(GitBehaviour::Sound)?;
    cluster.leader(&others)?;
    cluster.node_mut(leader).daemon().start_again()?;

    let shop = git.project(cluster.node(others[0]), "shop");
    shop.reaches("current", &head)?;
    shop.is_polled()?;
    shop.ok("wait --timeout 90s")?;
    let history = shop.history()?;
    ensure!(history.len() == before + 1 && history[0]["commit"] == head, "{history:#?}");
    let mut runs = shop.node.runs("shop/migrate")?;
    runs.retain(|run| run["revision"] == history[0]["revision"]);
    ensure!(runs.len() == 1 && runs[0]["state"] == "succeeded", "{runs:#?}");
    wait_until_no_agent_is_left(cluster)
}

fn wait_until_no_agent_is_left(cluster: &Cluster) -> Result<()> {
    cluster.nodes().iter().try_for_each(|node| {
        until_true("the removal of the agents", TIMEOUT, || Ok(!has_agent(node)?))
    })
}

fn has_agent(node: &Node) -> Result<bool> {
    let containers = node.engine().containers()?;
    Ok(containers.iter().any(|container| container["Command"].to_string().contains("follow-agent")))
}
