//! Resolves the relative `device` of a volume that binds a directory, as docker compose does.
//!
//! The engine would look for it in its own working directory. The path is bound in place like a
//! writable mount, so its services stay on the node that has the project.

use super::binds::{fail, project_path};
use super::path_advice::PathObstacle;
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::{Input, PathKind};
use jaco_model::name::normalise_path;
use jaco_model::spec::{MountKind, VolumeSpec, bound_device};
use std::collections::BTreeMap;

/// Makes the devices of the mounted volumes absolute, and returns their project paths.
pub(crate) fn resolve(
    cx: &mut Context,
    input: &Input<'_>,
    drafts: &[Draft],
    volumes: &mut BTreeMap<String, Spanned<VolumeSpec>>,
) -> Vec<String> {
    let cluster = &input.cluster;
    let mut paths = Vec::new();
    for (key, Spanned { value: volume, location }) in volumes {
        let Some(path) = relative_device(volume) else { continue };
        if !is_mounted(input, drafts, key) {
            continue;
        }
        let is_missing = input.path_kind.is_some_and(|kind| kind(&path) == PathKind::Missing)
            && !path.contains("{{");
        // A path such as `srv/data` has worked where the engine runs in `/`.
        let deployed = cluster.current.and_then(|spec| spec.volumes.get(key));
        if is_missing && deployed.is_some_and(|deployed| deployed.driver_opts == volume.driver_opts)
        {
            continue;
        }
        let Some(directory) = cluster.bind_directory() else {
            let message = format!(
                "the device ./{path} is not on a cluster node; {}",
                PathObstacle::NoUpload.advice(cluster)
            );
            fail(cx, location, message);
            continue;
        };
        // Only the daemon has the node's name, and the state that excuses a missing path.
        let is_checkout = cluster.node.is_some() && cluster.directory == Some(directory);
        if is_missing && is_checkout && !cluster.is_on_other_node(&path) {
            let message = format!("the device ./{path} is missing; create the directory");
            fail(cx, location, message);
        }
        let device = normalise_path(&format!("{directory}/{path}"));
        volume.driver_opts.insert("device".to_owned(), device);
        paths.push(path);
    }
    paths
}

/// Returns the project path that a volume binds.
fn relative_device(volume: &VolumeSpec) -> Option<String> {
    let option = |key| volume.driver_opts.get(key).map(String::as_str);
    let binds = volume.driver == "local" && bound_device(option("o"), Some("/")).is_some();
    let device = option("device")?;
    if !binds || device.is_empty() || device.starts_with("{{") {
        return None;
    }
    project_path(device)
}

fn is_mounted(input: &Input<'_>, drafts: &[Draft], key: &str) -> bool {
    let enabled = drafts.iter().filter(|draft| !input.disabled.contains(draft.name.as_str()));
    let mut kinds = enabled.flat_map(|draft| &draft.mounts).map(|mount| &mount.value.mount.kind);
    kinds.any(|kind| matches!(kind, MountKind::Volume { volume, .. } if volume == key))
}
