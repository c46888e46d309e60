//! Writes and reads a marker in the mounts of containers, by the paths that the engine gives.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::{Node, list};
use jaco_lab::until;

/// No project mounts it. Under Compose too, each new container gets its own.
const RESOLVER_FILE: &str = "/etc/resolv.conf";

/// A writable mount of a service.
pub(crate) struct Mount {
    pub(crate) service: String,
    pub(crate) target: String,
    /// The file with its marker, on the host of the container.
    file: PathBuf,
}

/// Marks each writable mount of a deployment's containers on `node`, and returns them.
pub(crate) fn write(node: &Node, deployment: &str, marker: &str) -> Result<Vec<Mount>> {
    let mounts = writable(node, deployment)?;
    for Mount { file, .. } in &mounts {
        fs::write(file, marker).with_context(|| file.display().to_string())?;
    }
    Ok(mounts)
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

fn writable(node: &Node, deployment: &str) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for container in
        node.containers(deployment)?.iter().filter(|container| container.state != "exited")
    {
        let inspected = node.engine().inspect(&container.id)?;
        for mount in list(&inspected["Mounts"])?.iter().filter(|mount| mount["RW"] == true) {
            let text = |field: &str| mount[field].as_str().context(field.to_owned());
            let source = node.host().path(text("Source")?);
            let file = if source.is_dir() { source.join("marker") } else { source };
            let target = text("Destination")?.to_owned();
            if target == RESOLVER_FILE {
                continue;
            }
            mounts.push(Mount { service: container.service.clone(), target, file });
        }
    }
    Ok(mounts)
}
