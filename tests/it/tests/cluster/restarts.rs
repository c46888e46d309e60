//! Containers survive restarts of the daemon and of the engine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Container, IMAGE, Node, list, pause, seldom_checked, with_node};
use jaco_lab::until_true;
use serde_json::{Value, json};

/// Observation period for an idle daemon, long enough to catch a timed pass or a late report.
const IDLE: Duration = Duration::from_secs(5);

const TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn containers_outlast_restarts_of_the_daemon_and_of_the_engine() -> Result<()> {
    with_node("restarts", |c| {
        let web = seldom_checked(json!({ "deploy": { "replicas": 3 } }));
        let store = seldom_checked(json!({ "volumes": ["data:/data"] }));
        let services = json!({ "web": web, "store": store });
        c.deploy("shop", json!({ "services": services, "volumes": { "data": {} } }))?;
        a_daemon_that_comes_back_touches_nothing(c).context("restarts of the daemon")?;
        orphans_go_and_foreign_containers_stay(c).context("orphans")?;
        changes_during_daemon_downtime_are_reconciled(c).context("changes without a daemon")?;
        an_engine_that_comes_back_gets_its_containers_back(c).context("restarts of the engine")
    })
}

/// Waits until the four containers are healthy, and returns them.
fn settled(c: &Node) -> Result<Vec<Container>> {
    let containers = c.healthy_containers("shop")?;
    ensure!(containers.len() == 4, "{containers:#?}");
    Ok(containers)
}

fn started(c: &Node, containers: &[Container]) -> Result<Vec<Value>> {
    let time = |one: &Container| Ok(c.engine().inspect(&one.id)?["State"]["StartedAt"].clone());
    containers.iter().map(time).collect()
}

/// Checks that the raft log does not grow for [`IDLE`], and returns its index.
fn idle_index(c: &Node) -> Result<u64> {
    let index = c.raft_index()?;
    pause(IDLE);
    let now = c.raft_index()?;
    ensure!(now == index, "{} entries were written in {IDLE:?} of rest", now - index);
    Ok(index)
}

fn a_daemon_that_comes_back_touches_nothing(c: &mut Node) -> Result<()> {
    let before = settled(c)?;
    let times = started(c, &before)?;
    for (n_earlier, kill) in [false, true, true].into_iter().enumerate() {
        let index = c.raft_index()?;
        if kill {
            c.daemon().kill()?
        } else {
            c.daemon().stop()?
        }
        ensure!(c.fails(1, &["status"])?["code"] == "unreachable");
        ensure!(c.containers("shop")? == before, "the daemon's end changed containers");
        c.daemon().start_again()?;
        c.wait_until_ready()?;
        c.ok(&["wait", "shop", "--timeout", "20s"])?;
        until_true("the event of the start", TIMEOUT, || {
            let events = c.ok(&["events"])?;
            let starts = list(&events)?.iter().filter(|event| event["to"] == "daemon_started");
            Ok(starts.count() == n_earlier + 1)
        })?;
        // The leader of a new term writes one empty entry, and the daemon reports its restart.
        let entries = c.raft_index()? - index;
        ensure!(entries <= 2, "{entries} entries after a restart");
    }
    idle_index(c)?;
    ensure!(c.containers("shop")? == before, "containers changed");
    ensure!(started(c, &before)? == times, "containers were restarted");
    Ok(())
}

fn changes_during_daemon_downtime_are_reconciled(c: &mut Node) -> Result<()> {
    let before = settled(c)?;
    c.daemon().kill()?;
    let engine = c.engine();
    engine.post(&format!("/containers/{}/kill", before[0].id), &Value::Null)?;
    engine.remove(&before[1].id)?;
    c.daemon().start_again()?;
    until_true("four ready containers", TIMEOUT, || {
        let now = c.containers("shop")?;
        Ok(now.iter().filter(|one| one.is_ready()).count() == 4)
    })?;
    c.ok(&["wait", "shop", "--timeout", "30s"])?;
    let now = c.containers("shop")?;
    ensure!(now.len() == 4, "{now:#?}");
    ensure!(now[0].id == before[0].id, "a killed container was recreated");
    ensure!(now[1].id != before[1].id && now[2..] == before[2..], "{now:#?}");
    Ok(())
}

fn an_engine_that_comes_back_gets_its_containers_back(c: &mut Node) -> Result<()> {
    let before = settled(c)?;
    let foreign = foreign(c, "foreign", json!({}))?;
    let pid = c.daemon().pid();
    for kill in [false, true] {
        if kill {
            let pid = c.host().engine_pid()?.to_string();
            ensure!(c.host().command("kill").args(["-9", &pid]).status()?.success());
            until_true("the engine's end", TIMEOUT, || Ok(c.host().engine_pid().is_err()))?;
        } else {
            c.host().stop_engine()?;
        }
        c.host().start_engine()?;
        until_true("all containers to be ready", TIMEOUT, || {
            let now = c.containers("shop")?;
            Ok(now.iter().filter(|one| one.is_ready()).count() == 4)
        })
        .with_context(|| format!("{:#?}", c.containers("shop")))?;
        c.ok(&["wait", "shop", "--timeout", "30s"])?;
        let now = c.containers("shop")?;
        let ids = |list: &[Container]| list.iter().map(|c| c.id.clone()).collect::<Vec<_>>();
        ensure!(ids(&now) == ids(&before), "containers were recreated: {now:#?}");
        ensure!(c.daemon().pid() == pid, "the daemon ended");
    }
    let inspected = c.engine().inspect("foreign")?;
    ensure!(inspected["Id"] == foreign.as_str(), "{inspected:#}");
    ensure!(inspected["State"]["Running"] == false, "a foreign container was started");
    idle_index(c)?;
    Ok(())
}

/// Starts an unmanaged container and returns its ID.
fn foreign(c: &Node, name: &str, labels: Value) -> Result<String> {
    let body = json!({ "Image": IMAGE, "Labels": labels });
    let made = c.engine().post(&format!("/containers/create?name={name}"), &body)?;
    c.engine().post(&format!("/containers/{name}/start"), &Value::Null)?;
    Ok(made["Id"].as_str().context("no id")?.to_owned())
}

fn orphans_go_and_foreign_containers_stay(c: &mut Node) -> Result<()> {
    let before = settled(c)?;
    let own = c.engine().inspect(&before[0].id)?["Config"]["Labels"].clone();
    let with = |key: &str, value: &str| {
        let mut labels = own.clone();
        labels[key] = json!(value);
        labels
    };
    let unlabelled = foreign(c, "unlabelled", json!({}))?;
    let cousin = foreign(c, "cousin", with("jaco.cluster_id", "another-cluster"))?;
    // Create one orphan while the daemon runs and one while it is down.
    foreign(c, "orphan-1", with("jaco.generation", "99"))?;
    until_true("the orphan to be removed", TIMEOUT, || {
        Ok(c.engine().inspect("orphan-1").is_err())
    })?;
    c.daemon().kill()?;
    foreign(c, "orphan-2", with("jaco.replica_id", "shop-web-77"))?;
    c.daemon().start_again()?;
    until_true("the orphan to be removed", TIMEOUT, || {
        Ok(c.engine().inspect("orphan-2").is_err())
    })?;
    for (name, id) in [("unlabelled", unlabelled), ("cousin", cousin)] {
        let inspected = c.engine().inspect(name)?;
        ensure!(inspected["Id"] == id.as_str() && inspected["State"]["Running"] == true);
    }
    c.engine().remove("cousin")?;
    ensure!(c.containers("shop")? == before, "own containers changed");
    Ok(())
}
