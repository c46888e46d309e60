//! Services and replicas join a project's standby with the volumes of their image, and all come back
//! on its node with their own files.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::data::sites::{self, DEPLOYMENT, Keys, Project, container_of};
use jaco_it::{Cluster, Node, jaco_binary};
use jaco_lab::until;
use serde_json::json;

/// The image declares a volume there.
const NOTE: &str = "/var/lib/postgresql/data/note";

/// `report` never runs, so its volume does not exist.
const FIRST: &str = r#"
name: site
volumes: {rows: {}, uploads: {}, reports: {}}
x-idle: &idle
  image: postgres:15
  command: [sh, -c, "while sleep 1; do :; done"]
  stop_grace_period: 1s
services:
  db: {<<: *idle, volumes: ["rows:/var/lib/postgresql/data"]}
  web: {<<: *idle, volumes: ["uploads:/uploads"], deploy: {replicas: 3}}
  report: {<<: *idle, volumes: ["reports:/reports"], deploy: {replicas: 0}}
"#;

const CACHE: &str = "  cache: {<<: *idle}\n";

const REPLICAS: [&str; 5] = ["site-db-0", "site-web-0", "site-web-1", "site-web-2", "site-cache-0"];

#[test]
fn the_volumes_of_images_join_move_and_fail_over_with_the_project() -> Result<()> {
    sites::with_three_nodes(&jaco_binary()?, "project-members", |c| {
        c.lab().import_postgres()?;
        let keys = json!({ "standby": "manual" });
        let compose = FIRST.to_owned();
        let mut project =
            Project { compose, members: &["db"], keys: Keys::Project, has_wal: false };
        project.apply(c, &keys)?;
        project.await_standbys(c)?;

        project.compose += CACHE;
        project.apply(c, &keys)?;
        for replica in REPLICAS {
            shell(c.node(0), replica, &format!("echo {replica} > {NOTE}"))?;
        }
        check_notes(c)?;
        project.await_standbys(c)?;

        let loss = project.cut_power(c, Duration::ZERO)?;
        loss.promote(c)?;
        check_notes(c)?;

        loss.bring_back(c)?;
        sites::jaco(c, &["move", "site/", "--to", c.node(loss.node).name()])?.exits(0)?;
        check_notes(c)?;
        ensure!(container_of(c, "db")?.0 == loss.node, "the project has not moved");
        project.await_standbys(c)
    })
}

/// Waits until all replicas run on one node, and checks that each has its own note.
fn check_notes(c: &Cluster) -> Result<()> {
    let node = until("all replicas on the node of db", sites::TIMEOUT, || {
        let Ok((index, _)) = container_of(c, "db") else { return Ok(None) };
        let containers = c.node(index).containers(DEPLOYMENT)?;
        let running = containers.iter().filter(|container| container.state == "running");
        Ok((running.count() == REPLICAS.len()).then_some(c.node(index)))
    })?;
    for replica in REPLICAS {
        let note = shell(node, replica, &format!("cat {NOTE}"))?;
        ensure!(note.trim() == replica, "{replica} has the note {note}");
    }
    Ok(())
}

fn shell(node: &Node, replica: &str, script: &str) -> Result<String> {
    Ok(node.jaco(&["exec", "-u", "0", replica, "sh", "-ec", script])?.exits(0)?.stdout)
}
