//! A project with `build: .` and `./data`: an undo finds the earlier build, and its copy of the data
//! reaches no later one.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{build, everywhere};
use jaco_it::{Cluster, IMAGE, Node, Stack, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::TIMEOUT;
use super::shop::ServiceFile;

const ROWS: ServiceFile = ServiceFile { service: "app", path: "data/rows" };

/// The image has the whole context of its build.
const VERSION: ServiceFile = ServiceFile { service: "app", path: "context/version" };
const COPY: ServiceFile = ServiceFile { service: "app", path: "context/data.c0" };

#[test]
fn an_undo_finds_a_build_after_prunes_and_its_copy_enters_no_image() -> Result<()> {
    with_cluster("built-undo", 1, 1, |c| {
        let node = c.node(0);
        let stack = project()?;
        deploy(c, &stack, "1")?;
        let first_tag = await_cache_tag(node, "shop")?;
        ROWS.write(c, "before the deploy")?;
        let applied = deploy(c, &stack, "2")?;
        ensure!(applied["backup"]["state"] == "stored", "{applied:#}");
        ROWS.write(c, "migrated")?;

        prune_images(c)?;
        ensure!(has_tag(node, &first_tag)?, "the first build is gone");
        node.ok(&["--yes", "rollback", "shop", "--restore-data"])?;
        VERSION.has(c, "1")?;
        ROWS.has(c, "before the deploy")?;

        the_copy_enters_no_image(c, &stack)
    })
}

fn project() -> Result<Stack> {
    let app = probe(json!({
        "image": null,
        "pull_policy": null,
        "build": ".",
        "volumes": ["./data:/data"],
    }));
    let stack = Stack::new("shop", json!({ "services": { "app": app } }))?;
    fs::write(stack.dir().join("Dockerfile"), format!("FROM {IMAGE}\nCOPY . /context/\n"))?;
    fs::write(stack.dir().join(".dockerignore"), "data\n")?;
    Ok(stack)
}

fn deploy(c: &Cluster, stack: &Stack, version: &str) -> Result<Value> {
    fs::write(stack.dir().join("version"), version)?;
    let applied = c.node(0).ok(&["--yes", "apply", "--build", &stack.path()])?;
    VERSION.has(c, version)?;
    Ok(applied)
}

/// Removes each image that JACO or Docker counts as unused.
fn prune_images(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    // The node prunes its tags when a build has lost its last revision.
    build(c, 0, "other", "other")?;
    node.apply(&everywhere("other", "other")?)?;
    let tag = await_cache_tag(node, "other")?;
    node.ok(&["--yes", "delete", "other"])?;
    until_true("the node's prune", TIMEOUT, || Ok(!has_tag(node, &tag)?))?;

    // A container would protect the first build from Docker's prune.
    until_true("one container", TIMEOUT, || Ok(node.containers("shop")?.len() == 1))?;
    node.ok(&["image", "prune", "--all-unused", "--yes"])?;
    node.host().run_docker(&["image", "prune", "--force"])
}

/// Returns the tag with which the node keeps the image of a deployment's service `app`.
fn await_cache_tag(node: &Node, deployment: &str) -> Result<String> {
    let container = node.engine().inspect(&node.container(deployment, "app")?.id)?;
    let id = container["Image"].as_str().context("no image")?;
    let tag = format!("jaco-cache:{}", id.replace(':', "-"));
    until_true(&tag, TIMEOUT, || has_tag(node, &tag))?;
    Ok(tag)
}

fn has_tag(node: &Node, tag: &str) -> Result<bool> {
    Ok(node.engine().get("/images/json")?.to_string().contains(tag))
}

fn the_copy_enters_no_image(c: &Cluster, stack: &Stack) -> Result<()> {
    let replaced = fs::read_to_string(stack.dir().join("data.c0/rows")).context("the copy")?;
    ensure!(replaced == "migrated", "the copy has {replaced:?}");
    let refusal = c.node(0).fails(1, &["--yes", "apply", "--build", &stack.path()])?;
    ensure!(refusal.to_string().contains("add `data.c[0-9]*` to the end"), "{refusal:#}");

    fs::write(stack.dir().join(".dockerignore"), "data\ndata.c[0-9]*\n")?;
    deploy(c, stack, "3")?;
    COPY.is_missing(c)
}
