//! Decides which existing Docker volumes the volumes of a project take over.

use crate::backend::Inventory;
use jaco_model::entity::Node;
use jaco_model::spec::DeploymentSpec;
use jaco_model::view::{ProjectFiles, VolumeChoice};
use jaco_model::{ErrorCode, Fault, name};
use jaco_state::State;
use std::collections::BTreeMap;

/// Carries earlier adoptions over. Returns the new volumes, each with the names under which its
/// data may exist, starting with its own.
pub(crate) fn new_volumes(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> BTreeMap<String, Vec<String>> {
    let mut candidates = BTreeMap::new();
    let current = state.current(&spec.name);
    for (key, volume) in spec
        .volumes
        .iter_mut()
        .filter(|(_, it)| it.is_node_local() && !it.external && !it.per_replica)
    {
        let is_derived = volume.name == name::volume_name(&spec.name, key);
        let projects = [project.compose_name.as_str(), spec.name.as_str()]
            .into_iter()
            .filter(|it| is_derived && !it.is_empty());
        let names: Vec<String> = [volume.name.clone()]
            .into_iter()
            .chain(projects.map(|it| format!("{it}_{key}")))
            .collect();
        let before = current.and_then(|it| it.spec.volumes.get(key));
        let is_held = |name: &&String| {
            state.volumes_named(name).any(|it| it.deployment == spec.name && it.key == *key)
        };
        if let Some(before) = before
            .filter(|it| names.contains(&it.name) || is_derived && !it.adopted_from.is_empty())
        {
            (volume.name, volume.adopted_from) = (before.name.clone(), before.adopted_from.clone());
        } else if let Some(held) = names.iter().find(is_held) {
            volume.name.clone_from(held);
        } else {
            candidates.insert(key.clone(), names);
        }
    }
    candidates
}

pub(crate) fn adopt_volumes(
    spec: &mut DeploymentSpec,
    candidates: &BTreeMap<String, Vec<String>>,
    found: &[(&Node, Inventory)],
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    let mut offers = Vec::new();
    for (key, volume) in &mut spec.volumes {
        let mut names = candidates.get(key).into_iter().flatten();
        let Some(name) =
            names.find(|name| found.iter().any(|(_, it)| it.volumes.contains_key(*name)))
        else {
            continue;
        };
        let holders = || found.iter().filter_map(|(node, it)| Some((node, *it.volumes.get(name)?)));
        // A volume named in the file is adopted without confirmation, as Docker does.
        match (choice, holders().find(|(_, in_use)| *in_use)) {
            _ if *name == volume.name => {}
            (Some(VolumeChoice::New), _) => continue,
            (None | Some(VolumeChoice::Rebind), _) => {
                offers.extend(holders().map(|(node, _)| format!("{name} on {}", node.name)))
            }
            (Some(VolumeChoice::Adopt), None) => {}
            (Some(VolumeChoice::Adopt), Some((node, _))) => {
                let fault = Fault::new(
                    ErrorCode::InUse,
                    format!("a running container on {} uses volume {name}", node.name),
                );
                return Err(fault
                    .with("kind", "volume")
                    .with("name", name)
                    .with("hint", "run `docker compose down` there, without --volumes"));
            }
        }
        (volume.name, volume.adopted_from) =
            (name.clone(), holders().map(|(node, _)| node.id.clone()).collect());
    }
    if offers.is_empty() {
        return Ok(());
    }
    let fault = Fault::new(
        ErrorCode::AlreadyExists,
        format!("docker compose left data of this project: {}", offers.join(", ")),
    );
    Err(fault.with("kind", "volume").with(
        "hint",
        "--adopt-volumes takes it over; --new-volumes starts empty and leaves it alone",
    ))
}
