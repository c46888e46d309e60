//! Prunes an engine, and finds the container that protects volumes from that.

use std::collections::BTreeSet;

use anyhow::Result;
use jaco_lab::Host;

use crate::run::Run;

/// Removes all that the engine counts as unused.
pub fn prune_everything(host: &Host) -> Result<()> {
    host.run_docker(&["system", "prune", "--all", "--volumes", "--force"])?;
    prune_volumes(host)
}

/// Removes the volumes that the engine counts as unused.
pub fn prune_volumes(host: &Host) -> Result<()> {
    host.run_docker(&["volume", "prune", "--force"])?;
    // From Docker 23 on, only this takes named volumes. Older releases reject the flag.
    Run::of(&mut host.docker(["volume", "prune", "--all", "--force"])).map(drop)
}

/// Returns the volumes of the host's keeper, if it has exactly one and that runs.
pub fn keeper_on(host: &Host) -> Result<Option<BTreeSet<String>>> {
    let mut keepers = host.engine().containers()?;
    keepers.retain(|container| container["Labels"]["jaco.volume_agent"] == "keeper");
    let [keeper] = &keepers[..] else { return Ok(None) };
    let mounts = keeper["Mounts"].as_array().into_iter().flatten();
    let volumes = mounts.filter_map(|mount| mount["Name"].as_str().map(str::to_owned));
    Ok((keeper["State"] == "running").then(|| volumes.collect()))
}
