//! Writes and reads a marker in the mounts of containers, by the paths that the engine gives.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::{Container, Node, list};
use jaco_lab::until;

/// No project mounts it. Under Compose too, each new container gets its own.
const RESOLVER_FILE: &str = "/etc/resolv.conf";

/// A writable mount of a service.
pub(crate) struct Mount {
    pub(crate) service: String,
    pub(crate) target: String,
    /// False for a file or directory of the host.
    pub(crate) is_volume: bool,
    /// The file with its marker, on the host of the container.
    pub(crate) file: PathBuf,
}

/// A mount with the text that it must get back.
pub(crate) struct Marker {
    pub(crate) mount: Mount,
    pub(crate) text: String,
}

/// Marks each writable mount of a deployment's containers on `node`. Each text names its mount, so
/// that data which returns to another mount is noticed.
pub(crate) fn write(node: &Node, deployment: &str, stage: &str) -> Result<Vec<Marker>> {
    let mounts = writable(node, deployment)?;
    for Mount { service, target, file, .. } in &mounts {
        let text = format!("{stage} at {deployment}/{service}:{target}");
        fs::write(file, text).with_context(|| file.display().to_string())?;
    }
    // Mounts that share a source have the text of the last one.
    let read_back = |mount: Mount| Ok(Marker { text: fs::read_to_string(&mount.file)?, mount });
    mounts.into_iter().map(read_back).collect()
}

/// Returns the marker that a service has at the target of `mount`, once it runs on `node`.
pub(crate) fn read(
    node: &Node,
    deployment: &str,
    mount: &Mount,
    patience: Duration,
) -> Result<String> {
    let is_same = |other: &Mount| other.service == mount.service && other.target == mount.target;
    let present = until("its container", patience, || {
        Ok(writable(node, deployment)?.into_iter().find(is_same))
    })?;
    Ok(fs::read_to_string(present.file)?)
}

/// Returns the newest container of each replica that runs, or that a backup has paused. An apply
/// returns while a replaced one still drains, and that may have mounts which the project has dropped.
pub(crate) fn running(node: &Node, deployment: &str) -> Result<Vec<Container>> {
    let mut newest = BTreeMap::new();
    // They are sorted by generation.
    for container in node.containers(deployment)? {
        if ["running", "paused"].contains(&container.state.as_str()) {
            newest.insert(container.replica.clone(), container);
        }
    }
    Ok(newest.into_values().collect())
}

fn writable(node: &Node, deployment: &str) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for container in running(node, deployment)? {
        let inspected = node.engine().inspect(&container.id)?;
        for mount in list(&inspected["Mounts"])?.iter().filter(|mount| mount["RW"] == true) {
            let text = |field: &str| mount[field].as_str().context(field.to_owned());
            let source = node.host().path(text("Source")?);
            let file = if source.is_dir() { source.join("marker") } else { source };
            let target = text("Destination")?.to_owned();
            if target == RESOLVER_FILE {
                continue;
            }
            let is_volume = mount["Type"] == "volume";
            mounts.push(Mount { service: container.service.clone(), target, is_volume, file });
        }
    }
    Ok(mounts)
}
