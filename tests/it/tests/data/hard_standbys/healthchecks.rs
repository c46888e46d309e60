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
with open('/tmp/runs', 'a') as runs:
    runs.write('run\\n')
sys.exit(os.path.exists('/tmp/sick'))
";

#[test]
fn a_slow_healthcheck_delays_no_pause_and_still_finds_a_failure() -> Result<()> {
    sites::with_three_nodes(&jaco_binary()?, "standby-healthcheck", |c| {
        // The image is used only for its Python.
        Database::Sqlite.import(c.lab())?;
        let project = apply(c, "1h")?;
        for _ in 0..3 {
            project.await_standbys(c).context("a refresh within the interval")?;
        }
        let runs = python(c, "print(open('/tmp/runs').read(), end='')")?;
        ensure!(runs.lines().count() == 2, "one run is for the start, and one for pauses: {runs}");

        let project = apply(c, "30s")?;
        for _ in 0..2 {
            project.await_standbys(c)?;
        }
        python(c, "open('/tmp/sick', 'w')")?;
        await_status(c, "the next pause waits for the healthcheck of app, which has failed")?;
        await_status(c, "degraded")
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

fn python(c: &Cluster, script: &str) -> Result<String> {
    let (node, container) = container_of(c, "app")?;
    c.node(node).host().exec_between_pauses(&container, &["python3", "-c", script])
}

fn await_status(c: &Cluster, words: &str) -> Result<()> {
    until_true(words, sites::TIMEOUT, || Ok(c.node(0).jaco(&["status"])?.stdout.contains(words)))
}
