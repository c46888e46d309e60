//! A running cluster that is older than the last release is upgraded on all its nodes at once.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::node_identity;
use jaco_it::{ALL, Cluster, Load, jaco_binary, keeper_on, with_classic_store};
use jaco_lab::{Release, until, until_true};
use serde_json::json;

use super::trial::Trial;
use super::{TIMEOUT, try_run};

/// The node that gets this version before the others.
const EARLY: usize = 2;

const MAJORITY: [usize; 2] = [0, 1];

#[test]
fn release_0_1_is_upgraded_all_at_once() -> Result<()> {
    upgrade(Release::V0_1)
}

#[test]
fn release_0_8_is_upgraded_all_at_once() -> Result<()> {
    upgrade(Release::V0_8)
}

fn upgrade(release: Release) -> Result<()> {
    let new = jaco_binary()?;
    with_classic_store(&release.binary()?, "all-at-once", 3, 3, |c| {
        let trial = Trial::begin(c, release, vec![new.clone()])?;
        fs::write(file_in_the_volume(c)?, release.version)?;

        the_new_client_refuses_an_old_daemon(c, &new)?;
        one_node_alone_names_the_way(c, &new).context("with one new node")?;
        the_old_majority_goes_on(c).context("with one new node")?;

        restart_all(c, &new)?;
        has_level(c, Release::LAST.level)?;
        each_node_serves_the_route(c)?;
        trial.nothing_changes(c).context("before the raise")?;
        node_identity::check(&ALL.map(|node| c.node(node)))?;

        c.raise_level()?;
        has_level(c, Release::LAST.level + 1)?;
        each_node_serves_the_route(c)?;
        trial.nothing_changes(c).context("after the raise")?;
        if release == Release::V0_1 {
            a_first_token_works(c)?;
        }
        trial.a_new_revision_repeats_no_init_container(c)?;
        the_volume_is_kept(c, release)?;
        trial.stored_content_starts_a_replica(c)
    })
}

fn the_new_client_refuses_an_old_daemon(c: &Cluster, new: &Path) -> Result<()> {
    let error = try_run(c, 0, new, &["ps"])?.exits(1)?.error()?;
    let names_the_way = error.to_string().contains(Release::LAST.version);
    ensure!(error["code"] == "version_skew" && names_the_way, "{error:#}");
    Ok(())
}

fn one_node_alone_names_the_way(c: &mut Cluster, new: &Path) -> Result<()> {
    let daemon = c.node_mut(EARLY).daemon();
    daemon.stop()?;
    daemon.set_binary(new);
    daemon.spawn()?;
    until_true("the new daemon to name the last release", TIMEOUT, || {
        Ok(fs::read_to_string(daemon.log())?.contains(Release::LAST.version))
    })
}

fn the_old_majority_goes_on(c: &Cluster) -> Result<()> {
    let leader = c.leader(&MAJORITY)?;
    c.await_down(EARLY, leader)?;
    let as_it_is = json!({ "services": { "web": 3 } });
    c.node(leader).api().post("/v1/deployments/shop/scale", &as_it_is)?;
    Load::until_served(c.node(leader).host(), TIMEOUT)
}

/// The proxies and the mesh helpers of the release stay, as they do at `systemctl restart`.
fn restart_all(c: &mut Cluster, new: &Path) -> Result<()> {
    ALL.iter().try_for_each(|node| c.node_mut(*node).daemon().stop())?;
    for node in ALL {
        let node = c.node_mut(node);
        node.set_client(new);
        node.daemon().set_binary(new);
        node.daemon().spawn()?;
    }
    c.healthy(&ALL).map(drop)
}

fn has_level(c: &Cluster, level: u32) -> Result<()> {
    for node in c.nodes() {
        until_true(&format!("level {level} on {}", node.name()), TIMEOUT, || {
            Ok(node.view()?["features"]["level"] == level)
        })?;
    }
    Ok(())
}

fn each_node_serves_the_route(c: &Cluster) -> Result<()> {
    c.nodes().iter().try_for_each(|node| Load::until_served(node.host(), TIMEOUT))
}

/// The upgrade has issued no token, and one from a node is valid on another.
fn a_first_token_works(c: &Cluster) -> Result<()> {
    ensure!(c.node(0).ok(&["token", "list"])?.as_array().is_some_and(Vec::is_empty));
    let token = c.node(1).issue_token("ci", &["--scope", "read"])?;
    c.node(2).with_token(&token, &["ps"])?.exits(0).map(drop)
}

/// The volume of the release is safe from a prune, and the next container gets it.
fn the_volume_is_kept(c: &Cluster, release: Release) -> Result<()> {
    if release == Release::V0_1 {
        // That release has created it without the option that keeps a prune away.
        let host = c.node(node_of_the_volume(c)?).host();
        until("a keeper for the volume", TIMEOUT, || keeper_on(host))?;
    }
    c.node(0).ok(&["--yes", "restart", "shop/store"])?;
    let file = until("the next container", TIMEOUT, || Ok(file_in_the_volume(c).ok()))?;
    ensure!(fs::read_to_string(file)? == release.version, "the volume has other data");
    Ok(())
}

/// Returns a path that leads through the container of `store`.
fn file_in_the_volume(c: &Cluster) -> Result<PathBuf> {
    let node = c.node(node_of_the_volume(c)?);
    Ok(node.root_of("shop", "store")?.join("data/version"))
}

fn node_of_the_volume(c: &Cluster) -> Result<usize> {
    c.nodes_running("shop", "store")?.pop().context("store does not run")
}
