//! The manual's pages on coming from Compose and from Swarm, run as they are written while a
//! customer writes to the application.

mod compose;
mod customer;
mod swarm;

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{ALL, Cluster, Runbook, import_script};

const PROJECT: &str = "/srv/shop";
const PASSWORD: &str = "correct-horse-battery";

/// Imports the application's images, as if each host had pulled them.
fn prepare_hosts(c: &Cluster) -> Result<Runbook> {
    c.lab().import_postgres()?;
    import_script(c, "shop:1", include_str!("shop.py"))?;
    Runbook::in_project(c, PROJECT)
}

/// Writes a file of the project, which only the first host has.
fn write_file(c: &Cluster, name: &str, text: &str) -> Result<()> {
    Ok(fs::write(c.node(0).host().path(PROJECT).join(name), text)?)
}

fn form_cluster(c: &Cluster) -> Result<()> {
    c.init_and_join("home", ALL.len())?;
    // `Cluster::healthy` would wait for the ports that Traefik holds.
    c.caught_up(&ALL).map(drop)
}

fn mentions(output: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(output.contains(part), "no {part:?} in {output}");
    }
    Ok(())
}

fn runs_on(c: &Cluster, service: &str, nodes: &[usize]) -> Result<()> {
    let found = c.nodes_running("shop", service)?;
    ensure!(found == nodes, "{service} runs on the nodes {found:?}, not on {nodes:?}");
    Ok(())
}
