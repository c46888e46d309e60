//! The ways back after a rename, to Compose, out of the hook of a backup whose host was lost, and out
//! of a restart that would leave data.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves;
use jaco_it::{Cluster, Runbook, jaco_binary, with_cluster};
use jaco_lab::{until, until_true};

use super::TIMEOUT;
use super::members::Shop;

const PROJECT: &str = r#"
x-jaco: {backup: {to: offsite}}
services:
  db:
    image: postgres:15
    command: [sh, -c, "while sleep 1; do :; done"]
    stop_grace_period: 1s
    volumes: ["data:/var/lib/postgresql/data"]
    working_dir: /var/lib/postgresql/data
volumes:
  data: {}
"#;

fn open_shop(c: &mut Cluster) -> Result<Shop<'_>> {
    c.lab().import_postgres()?;
    c.node(0).add_target("offsite", c.node(0))?;
    Ok(Shop { cluster: c, manual: Runbook::new()? })
}

#[test]
fn a_restored_volume_is_named_for_compose_and_undone_after_a_rename() -> Result<()> {
    with_cluster("renamed", 1, 1, |c| {
        let mut shop = open_shop(c)?;
        shop.apply(PROJECT)?;
        shop.run("jaco volume backup shop/ && jaco volume restore shop/ --yes")?;
        let listed = shop.run("jaco volume ls")?;
        ensure!(listed.contains("in Docker: jaco_shop_data.c1"), "{listed}");
        let said = shop.run("jaco down --yes 2>&1")?;
        ensure!(said.contains("data: {name: jaco_shop_data.c1, external: true}"), "{said}");

        let renamed = PROJECT.replace("data: {}", "data: {name: jaco_shop_data}");
        fs::write(shop.manual.dir().join("compose.yaml"), format!("name: store{renamed}"))?;
        shop.run("jaco apply --yes && jaco volume backup store/")?;
        shop.run("jaco exec db sh -c 'echo newest > value' && jaco volume restore store/ --yes")?;
        shop.run("jaco promote store/ --copy 1 --yes")?;
        shop.prints("jaco exec db cat value", "newest")
    })
}

#[test]
fn the_agent_that_marks_a_promoted_copy_starts_before_the_services_stop() -> Result<()> {
    with_cluster("marker-ahead", 1, 1, |c| {
        let mut shop = open_shop(c)?;
        // The shell ignores its stop signal, which keeps the promotion in `stopping`.
        shop.apply(&PROJECT.replace("stop_grace_period: 1s", "stop_grace_period: 8s"))?;
        shop.run("jaco volume backup shop/ && jaco volume restore shop/ --yes")?;
        let node = shop.cluster.node(0);
        let markers = || {
            let mut agents = moves::agents(node.host());
            agents.retain(|agent| agent.mounts("/volumes/jaco_shop_data.c1 "));
            agents
        };
        until_true("the end of the restore's agents", TIMEOUT, || Ok(markers().is_empty()))?;

        let begun = node.ok(&["--yes", "promote", "shop/", "--copy", "0", "--detach"])?;
        let id = begun[0]["id"].as_u64().with_context(|| format!("no id in {begun:#}"))?;
        moves::await_phase(node, id, "stopping")?;
        let marker = markers().pop().context("no agent waits to mark the copies")?;
        // The switch waits for this very agent, and so has started no other.
        marker.pause();
        moves::await_phase(node, id, "switched")?;
        ensure!(markers().len() == 1, "a second agent marks the copies");
        marker.resume();
        let ended = moves::await_end(node, id)?;
        ensure!(ended["phase"] == "succeeded", "{ended:#}");
        Ok(())
    })
}

#[test]
fn the_after_hook_follows_a_backup_whose_host_is_lost() -> Result<()> {
    const PRIMARY: usize = 2;
    with_cluster("lost-hook", 3, 3, |c| {
        let others = [0, 1].map(|node| c.node(node).name().to_owned());
        let mut shop = open_shop(c)?;
        let hooks = "    x-jaco: {backup: {before: [sh, -c, 'echo on > maintenance; sleep 600'], \
                     after: [sh, -c, 'echo off > maintenance']}}\nvolumes:";
        let project = PROJECT
            .replace("{backup:", "{standby: manual, backup:")
            .replace("\nvolumes:", &format!("\n{hooks}"));
        shop.run(&format!("jaco node cordon {} && jaco node cordon {}", others[0], others[1]))?;
        shop.apply(&project)?;
        shop.run(&format!("jaco node uncordon {}", others[1]))?;
        until("a standby", TIMEOUT, || {
            let status = shop.cluster.node(0).ok(&["status"])?;
            Ok(status["deployments"][0]["standbys"][0]["age_ms"].as_u64())
        })?;
        shop.run("jaco volume backup shop/ --detach")?;
        let flag =
            shop.cluster.node(1).host().volume_files("jaco_shop_data.c1").join("maintenance");
        until_true("a standby with the flag", TIMEOUT, || Ok(flag.try_exists()?))
            .with_context(|| format!("{:?}", shop.run("jaco status")))?;
        shop.cluster.lose(PRIMARY)?;
        shop.cluster.await_down(PRIMARY, 0)?;
        shop.run("jaco promote shop/ --yes")?;
        until_true("the end of the maintenance", TIMEOUT, || {
            Ok(fs::read_to_string(&flag)? == "off\n")
        })
    })
}

#[test]
fn a_restart_that_would_leave_data_can_be_declined() -> Result<()> {
    let on = |host: &str| {
        format!(
            "\nservices: {{db: {{image: 'postgres:15', command: [sleep, '600'], stop_grace_period: 1s, \
             deploy: {{placement: {{constraints: ['node.hostname == {host}']}}}}}}}}"
        )
    };
    with_cluster("declined", 2, 2, |c| {
        let mut shop = open_shop(c)?;
        shop.apply(&on("node-1"))?;
        // A new constraint alone moves no running replica.
        shop.apply(&on("node-2"))?;
        let before = shop.cluster.node(0).container("shop", "db")?.id;
        // The runbook's `jaco` would answer by itself.
        let jaco = jaco_binary()?;
        let restart = format!("script -qec '{} restart db' /dev/null", jaco.display());

        let said = shop.run(&format!("! echo n | {restart}"))?;
        let (listed, _) = said.split_once("Restart shop/db? [y/N]").context(said.clone())?;
        ensure!(listed.contains("moves to node-2 without the data"), "{said}");
        ensure!(shop.cluster.node(0).container("shop", "db")?.id == before, "db was restarted");

        shop.run(&format!("echo y | {restart}"))?;
        shop.cluster.node(1).container("shop", "db").map(drop)
    })
}
