//! A service that never rests is paused more often than Docker would run its healthcheck.

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{self, Keys, Project, container_of};
use jaco_it::{Cluster, jaco_binary};
use jaco_lab::ledger::Database;
use jaco_lab::until_true;
use serde_json::json;

/// It listens, so that it is ready before Docker's first check, and writes without a gap.
const PROGRAM: &str = "
import socket, time
listener = socket.create_server(('', 8000))
with open('/data/log', 'wb', buffering=0) as log:
    while True:
        log.write(b'.')
        time.sleep(0.002)
";

/// It leaves a line for each run outside the volume.
const CHECK: &str = "
import os, sys
with open('/dev/shm/runs', 'a') as runs:
    runs.write('run\\n')
sys.exit(os.path.exists('/dev/shm/sick'))
";

#[test]
fn a_slow_healthcheck_delays_no_pause_and_still_finds_a_failure() -> Result<()> {
    sites::with_three_nodes(&jaco_binary()?, "standby-healthcheck", |c| {
        // The image is used only for its Python.
        Database::Sqlite.import(c.lab())?;
        let project = apply(c, "1h")?;
        await_two_refreshes(c, &project)?;
        let n_runs = count_runs(c)?;
        ensure!(n_runs >= 2, "the check has run only for the start");
        await_two_refreshes(c, &project)?;
        ensure!(count_runs(c)? == n_runs, "the check has run again within its interval");

        await_two_refreshes(c, &apply(c, "30s")?)?;
        python(c, "open('/dev/shm/sick', 'w')")?;
        await_status(c, "the next pause waits for the healthcheck of app, which has failed")?;
        await_status(c, "DEGRADED")
    })
}

fn apply(c: &Cluster, interval: &str) -> Result<Project> {
    let mut app = Database::Sqlite.server("data");
    app["command"] = json!(["python3", "-c", PROGRAM]);
    app["stop_signal"] = json!("SIGKILL");
    app["healthcheck"] =
        json!({ "test": ["CMD", "python3", "-c", CHECK], "interval": interval, "retries": 2 });
    let compose = format!("name: site\nservices: {{app: {app}}}\nvolumes: {{data: {{}}}}\n");
    let project = Project { compose, members: &["app"], keys: Keys::Project, has_wal: false };
    project.apply(c, &json!({ "standby": { "every": "10s" } }))?;
    Ok(project)
}

/// The first of them suspends Docker's check, if no earlier pause has.
fn await_two_refreshes(c: &Cluster, project: &Project) -> Result<()> {
    project.await_standbys(c)?;
    project.await_standbys(c).context("a refresh within the check's interval")
}

fn count_runs(c: &Cluster) -> Result<usize> {
    Ok(python(c, "print(open('/dev/shm/runs').read(), end='')")?.lines().count())
}

fn python(c: &Cluster, script: &str) -> Result<String> {
    let (node, container) = container_of(c, "app")?;
    c.node(node).host().exec_between_pauses(&container, &["python3", "-c", script])
}

fn await_status(c: &Cluster, words: &str) -> Result<()> {
    until_true(words, sites::TIMEOUT, || Ok(c.node(0).jaco(&["status"])?.stdout.contains(words)))
}
