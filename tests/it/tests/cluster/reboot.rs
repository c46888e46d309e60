//! Reboots and replaced members: the firewall is installed before any container runs, and removed
//! members leave nothing behind.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::network_matrix::{Matrix, echo};
use jaco_it::traffic::startup_watch::StartupWatch;
use jaco_it::{ALL, pause, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

/// Timeout for failure detection and rescheduling.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Delay between starting the engine and the daemon, in either order.
const ALONE: Duration = Duration::from_secs(3);

#[test]
fn isolation_holds_through_reboots_and_node_replacement() -> Result<()> {
    with_cluster("reboot", 3, 3, |c| {
        for name in ["alpha", "beta"] {
            let web = echo(&json!({ "deploy": { "replicas": 3 } }));
            c.node(0).deploy(name, json!({ "services": { "web": web } }))?;
        }
        let mut matrix = Matrix::new(c, &ALL, &["alpha", "beta"])?;
        let outcome = all_faults(&mut matrix);
        eprintln!("{}", matrix.summary());
        outcome
    })
}

fn all_faults(m: &mut Matrix<'_>) -> Result<()> {
    m.under_watch("reboot, engine first", |m| reboots(m, true))?;
    m.under_watch("reboot, daemon first", |m| reboots(m, false))?;
    m.under_watch("new mesh key", new_mesh_key)?;
    // While removed, the node is an ordinary external host that containers may reach.
    m.exempt.insert(m.cluster.node(2).host().address());
    m.under_watch("removed by force and rejoined", replaced).map(drop)
}

fn reboots(m: &mut Matrix<'_>, is_engine_first: bool) -> Result<()> {
    let host = m.cluster.node(2).host().clone();
    m.cluster.node_mut(2).daemon().kill()?;
    host.power_off()?;
    let watch = StartupWatch::watch(&host);
    if is_engine_first {
        host.power_on()?;
        pause(ALONE);
        m.cluster.node_mut(2).daemon().start_again()?;
    } else {
        m.cluster.node_mut(2).daemon().start_again()?;
        pause(ALONE);
        host.power_on()?;
    }
    m.cluster.healthy(&ALL)?;
    until_true("the containers of the host", TIMEOUT, || {
        let running = host.engine().get("/containers/json")?;
        Ok(running.as_array().map_or(0, Vec::len) == 2)
    })?;
    watch.finish()
}

/// A node that lost its mesh key generates a new one, and its peers must drop the old key.
fn new_mesh_key(m: &mut Matrix<'_>) -> Result<()> {
    let key = m.cluster.node(1).daemon_dir().join("keys/wg.key");
    let before = fs::read(&key)?;
    m.cluster.node_mut(1).daemon().kill()?;
    fs::remove_file(&key)?;
    m.cluster.node_mut(1).daemon().start_again()?;
    m.cluster.healthy(&ALL)?;
    ensure!(fs::read(&key)? != before, "the key is the same");
    Ok(())
}

/// A partitioned member is removed, discovers its removal, and joins as a new node.
fn replaced(m: &mut Matrix<'_>) -> Result<()> {
    let c = &mut *m.cluster;
    let name = c.node(2).name().to_owned();
    c.lab().isolate(&name)?;
    c.await_down(2, 0)?;
    c.node(0).ok(&["node", "remove", "--force", &name])?;
    for deployment in ["alpha", "beta"] {
        c.node(0).ok(&["wait", deployment, "--timeout", "60s"])?;
    }
    c.lab().heal()?;
    c.node_mut(2).restart_after_removal().context("the removed member")?;
    c.join(2, 0)?;
    c.healthy(&ALL).map(drop)
}
