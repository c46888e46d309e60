//! A WordPress of the last release has its data on two nodes, and takes the project's line after an
//! upgrade.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{
    Keys, NODES, Website, await_writes, container_of, jaco, with_three_nodes,
};
use jaco_it::{Cluster, jaco_binary, now};
use jaco_lab::Release;
use jaco_lab::applications::Application;
use serde_json::Value;

use crate::backups::{Backup, add_target};

#[test]
fn a_site_of_release_0_9_takes_the_line_and_keeps_its_backups() -> Result<()> {
    let new = jaco_binary()?;
    with_three_nodes(&Release::LAST.binary()?, "site-upgrade", |c| {
        let keys = add_target(c)?;
        let mut site = Website::prepare(c, Application::WordPress, Keys::Services)?;
        site.project.apply_apart(c)?;
        site.project.apply(c, &keys)?;
        site.install(c)?;
        // The services are backed up one after the other, so the user rests meanwhile.
        let mut writes = await_writes(&site.user.write()?, now())?;
        let of_services = Backup::take(c, &site)?;
        site.project.await_standbys(c)?;

        let writer = site.user.write()?;
        let before = containers(c, &site)?;
        upgrade(c, &new)?;
        ensure!(containers(c, &site)? == before, "the upgrade has replaced a container");
        take_the_line(c, &mut site, &keys)?;
        // The move has interrupted the user, and this backup must be one under load.
        await_writes(&writer, now())?;
        let of_project = Backup::take(c, &site)?;
        writes.extend(await_writes(&writer, now())?);
        drop(writer);
        site.audit(c, &writes, now()).context("with the line")?.check_files()?;
        site.project.await_standbys(c).context("with the line")?;

        of_services.restore(c, &site, &writes).context("the backups of the release")?;
        of_project.restore(c, &site, &writes).context("the backup of the project")?;
        let cost = site.lose_host(c)?;
        println!("after the upgrade and the restores: {cost}");
        cost.findings.check_files()
    })
}

fn upgrade(c: &mut Cluster, binary: &Path) -> Result<()> {
    for node in NODES {
        c.node_mut(node).daemon().restart_as(binary)?;
        c.healthy(&NODES)?;
    }
    c.raise_level()
}

/// Moves the keys to the top of the file, and does what the refusal says.
fn take_the_line(c: &Cluster, site: &mut Website, keys: &Value) -> Result<()> {
    site.project.keys = Keys::Project;
    let apart = containers(c, site)?;
    let refused = site.project.try_apply(c, keys, &[])?;
    ensure!(refused.code != Some(0), "the line was accepted for data on two nodes: {apart:?}");
    ensure!(containers(c, site)? == apart, "the refused apply has replaced a container");

    let error = refused.error()?.to_string();
    let command = error.split('`').find(|quoted| quoted.starts_with("jaco move "));
    let command = command.with_context(|| format!("no command in {error}"))?;
    jaco(c, &Vec::from_iter(command.split(' ').skip(1)))?.exits(0)?;

    let gathered = containers(c, site)?;
    ensure!(gathered[0].0 == gathered[1].0, "`{command}` has left {gathered:?}");
    site.project.apply(c, keys)?;
    ensure!(containers(c, site)? == gathered, "the line has replaced a container");
    Ok(())
}

/// Returns the node and the container of each service.
fn containers(c: &Cluster, site: &Website) -> Result<Vec<(usize, String)>> {
    site.project.members.iter().map(|service| container_of(c, service)).collect()
}
