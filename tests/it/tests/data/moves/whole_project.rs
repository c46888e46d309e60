//! A deployment on three nodes takes the top-level `standby` by the printed command, and then moves
//! as a whole.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::{TIMEOUT, pinned};
use jaco_it::{Cluster, list, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

use super::refused;

const SERVICES: [&str; 3] = ["db", "mail", "web"];

#[test]
fn a_deployment_is_gathered_and_moves_as_a_whole() -> Result<()> {
    with_cluster("gather", 3, 3, |c| {
        let node = c.node(0);
        let mut compose = json!({});
        for name in SERVICES {
            compose["services"][name] = probe(json!({ "volumes": [format!("{name}:/data")] }));
            compose["volumes"][name] = json!({});
        }
        let mut apart = compose.clone();
        for (index, name) in SERVICES.into_iter().enumerate() {
            apart = pinned(apart, name, c.node(index));
        }
        let stack = node.deploy("shop", apart)?;
        node.redeploy(&stack, compose.clone())?;
        for (index, name) in SERVICES.into_iter().enumerate() {
            fs::write(note(c, index, name)?, name)?;
        }

        let mut with_keys = compose.clone();
        with_keys["x-jaco"] = json!({ "standby": { "node": c.node(2).name() } });
        stack.write(with_keys)?;
        let error = refused(node, &["apply", &stack.path()], "validation_failed")?.to_string();
        let command = error.split('`').find_map(|quoted| quoted.strip_prefix("jaco "));
        let words = command.context(error.clone())?.split(' ').chain(["--yes"]);
        let moves = node.ok(&Vec::from_iter(words))?;
        ensure!(list(&moves)?.len() == SERVICES.len(), "{moves:#}");
        let gathered = containers_with_notes(c, 0)?;
        node.apply(&stack)?;
        ensure!(containers_with_notes(c, 0)? == gathered, "the key has replaced a container");

        until_true("the standby", TIMEOUT, || {
            let status = node.api().get("/v1/status")?;
            Ok(status["deployments"][0]["standbys"][0]["state"] == "current")
        })?;
        node.ok(&["--yes", "promote", "shop"])?;
        containers_with_notes(c, 2).context("after the promotion")?;
        node.ok(&["--yes", "move", "shop/web", "--to", c.node(1).name()])?;
        let moved = containers_with_notes(c, 1).context("after the move of a member")?;

        node.redeploy(&stack, compose)?;
        ensure!(containers_with_notes(c, 1)? == moved, "its removal has replaced a container");
        Ok(())
    })
}

/// Checks that each service runs on a node with its file, and returns the ids of the containers.
fn containers_with_notes(c: &Cluster, node: usize) -> Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for name in SERVICES {
        ensure!(fs::read_to_string(note(c, node, name)?)? == name);
        ids.insert(c.node(node).container("shop", name)?.id);
    }
    Ok(ids)
}

fn note(c: &Cluster, node: usize, service: &str) -> Result<PathBuf> {
    Ok(c.node(node).root_of("shop", service)?.join("data/note"))
}
