//! A running cluster that is older than the last release is upgraded on all its nodes at once, or
//! through that release.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::node_identity;
use jaco_it::{ALL, Cluster, Load, jaco_binary, keeper_on, with_classic_store, with_cluster_of};
use jaco_lab::{Release, until, until_true};
use serde_json::json;

use super::trial::Trial;
use super::{TIMEOUT, try_run};

/// The node that gets this version before the others.
const EARLY: usize = 2;

const MAJORITY: [usize; 2] = [0, 1];

/// The node whose daemon may start long after those of the others.
const LATE: usize = 0;

const PUNCTUAL: [usize; 2] = [1, EARLY];

#[test]
fn release_0_1_is_upgraded_all_at_once() -> Result<()> {
    upgrade(Release::V0_1)
}

#[test]
fn release_0_8_is_upgraded_all_at_once() -> Result<()> {
    upgrade(Release::V0_8)
}

/// The last release waits a day before it raises the level, so the first new daemon finds the cluster
/// below the floor. That daemon is the learner, and needs the leader of the last release for the raise.
#[test]
fn release_0_8_is_upgraded_through_release_0_9() -> Result<()> {
    let last = Release::LAST.binary()?;
    let new = jaco_binary()?;
    with_cluster_of(&Release::V0_8.binary()?, "two-steps", 2, 2, |c| {
        let members = [0, 1];
        for node in members {
            c.node_mut(node).daemon().restart_as(&last)?;
            c.healthy(&members)?;
        }
        has_level(c, Release::V0_8.level)?;

        let learner = 1 - c.leader(&members)?;
        c.node_mut(learner).daemon().restart_as(&new)?;
        has_level(c, Release::LAST.level)?;
        c.healthy(&members)?;

        c.node_mut(learner).daemon().restart_as(&last)?;
        c.healthy(&members).context("the way back").map(drop)
    })
}

fn upgrade(release: Release) -> Result<()> {
    let new = jaco_binary()?;
    with_classic_store(&release.binary()?, "all-at-once", 3, 3, |c| {
        let trial = Trial::begin(c, release, vec![new.clone()])?;
        fs::write(file_in_the_volume(c)?, release.version)?;

        the_new_client_refuses_an_old_daemon(c, &new)?;
        one_node_alone_names_the_way(c, &new).context("with one new node")?;
        the_old_majority_goes_on(c).context("with one new node")?;

        stop_all_and_replace_their_binary(c, &new)?;
        if release == Release::V0_8 {
            the_others_wait_for_a_late_node(c, release).context("with one node off")?;
        }
        ALL.iter().try_for_each(|node| c.node_mut(*node).start_if_stopped())?;
        c.healthy(&ALL)?;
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
        trial.stored_content_starts_a_replica(c)?;
        the_volume_is_deleted_on_request(c)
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
fn stop_all_and_replace_their_binary(c: &mut Cluster, new: &Path) -> Result<()> {
    ALL.iter().try_for_each(|node| c.node_mut(*node).daemon().stop())?;
    for node in ALL {
        let node = c.node_mut(node);
        node.set_client(new);
        node.daemon().set_binary(new);
    }
    Ok(())
}

fn the_others_wait_for_a_late_node(c: &mut Cluster, release: Release) -> Result<()> {
    PUNCTUAL.iter().try_for_each(|node| c.node_mut(*node).daemon().spawn())?;
    let cause = format!("{} runs {}", c.node(LATE).name(), release.version);
    for node in PUNCTUAL.map(|node| c.node(node)) {
        until_true(&format!("{} to name the late node", node.name()), TIMEOUT, || {
            let view = node.view().unwrap_or_default();
            Ok(view["leader"].is_string() && view["warnings"].to_string().contains(&cause))
        })?;
        let status = node.jaco(&["cluster", "status"])?;
        ensure!(status.stdout.contains("waits for its upgrade"), "{status:?}");
        let error = node.fails(1, &["scale", "shop/web=1"])?;
        ensure!(error["code"] == "version_skew", "{error:#}");
        Load::until_served(node.host(), TIMEOUT)?;
    }
    Ok(())
}

fn has_level(c: &Cluster, level: u32) -> Result<()> {
    for node in c.nodes() {
        until_true(&format!("level {level} on {}", node.name()), TIMEOUT, || {
            // A daemon that has just started has no view until it has replayed its log.
            Ok(node.view().is_ok_and(|view| view["features"]["level"] == level))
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
    let home = c.node(node_of_the_volume(c)?);
    if release == Release::V0_1 {
        // That release has created it without the option that keeps a prune away.
        until("a keeper for the volume", TIMEOUT, || keeper_on(home.host()))?;
    }
    let old_id = home.container("shop", "store")?.id;
    c.node(0).ok(&["--yes", "restart", "shop/store"])?;
    until_true("the next container", TIMEOUT, || {
        let container = home.container("shop", "store");
        Ok(container.is_ok_and(|container| container.id != old_id && container.is_ready()))
    })?;
    let content = fs::read_to_string(file_in_the_volume(c)?)?;
    ensure!(content == release.version, "the volume has other data");
    Ok(())
}

/// Docker removes no volume that a keeper still mounts.
fn the_volume_is_deleted_on_request(c: &Cluster) -> Result<()> {
    let home = c.node(node_of_the_volume(c)?);
    let has_volume = || home.volume_directory("jaco_shop_data").is_ok();
    ensure!(has_volume(), "the volume has another name");
    c.node(0).ok(&["--yes", "delete", "shop", "--volumes"])?;
    until_true("the removal of the volume", TIMEOUT, || Ok(!has_volume()))
}

/// Returns a path that leads through the container of `store`.
fn file_in_the_volume(c: &Cluster) -> Result<PathBuf> {
    let node = c.node(node_of_the_volume(c)?);
    Ok(node.root_of("shop", "store")?.join("data/version"))
}

fn node_of_the_volume(c: &Cluster) -> Result<usize> {
    c.nodes_running("shop", "store")?.pop().context("store does not run")
}
