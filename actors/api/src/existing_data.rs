//! Finds data that the hosts had before an apply: docker compose volumes and bound directories.
//!
//! No service starts on an empty volume or directory while another node has its data.

use crate::backend::{Inventory, InventoryRequest};
use crate::context::Api;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceSpec,
};
use jaco_model::view::{PathKind, ProjectFiles, VolumeChoice, Warning};
use jaco_model::{ErrorCode, Fault, level, name};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Found<'a> = [(&'a Node, Inventory)];

/// Queries the nodes that are up, and adjusts the volumes and placement in `spec` to the data
/// found.
pub(crate) async fn apply_to_spec(
    api: &Api,
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Node>,
) -> Result<Vec<Warning>, Fault> {
    if state.feature_level() < level::COMPOSE {
        return Ok(Vec::new());
    }
    let candidates = new_volumes(state, spec, project);
    let free = spec.services.values().filter(|it| state.nodes.len() > 1 && is_unpinned(it));
    let request = InventoryRequest {
        volumes: candidates.values().flatten().cloned().collect(),
        paths: free
            .flat_map(|it| &it.container.mounts)
            .filter_map(Mount::bind_source)
            .map(str::to_owned)
            .collect(),
        pool_growth: None,
    };
    if request == InventoryRequest::default() {
        return Ok(Vec::new());
    }
    let query = async |node: &Arc<Node>| match node.status {
        NodeStatus::Down => Err(Fault::new(ErrorCode::NodeUnreachable, "it is down")),
        _ => api.backend.inventory(&node.id, &request).await,
    };
    let responses = futures_util::future::join_all(state.nodes.values().map(query)).await;
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (node, response) in state.nodes.values().map(AsRef::<Node>::as_ref).zip(responses) {
        match response {
            Ok(mut inventory) => {
                // The caller sees more of its own host than the daemon does.
                let seen =
                    project.paths.iter().filter(|_| home.is_some_and(|home| home.id == node.id));
                inventory
                    .paths
                    .extend(seen.map(|(path, kind)| (path.clone(), *kind != PathKind::Missing)));
                found.push((node, inventory));
            }
            Err(fault) => {
                let message =
                    format!("{} was not searched for existing data: {}", node.name, fault.message);
                warnings.push(Fault { message, ..fault });
            }
        }
    }
    adopt_volumes(spec, &candidates, &found, project.volumes)?;
    for service in spec.services.values_mut().filter(|it| is_unpinned(it)) {
        // Excluding a node that already runs the service would evict its replicas.
        let running: BTreeSet<_> = state
            .instances_of_service(&(spec.name.clone(), service.name.clone()))
            .map(|it| &it.node)
            .collect();
        for node in
            lacking_paths(service, &found).into_iter().filter(|node| !running.contains(&node.id))
        {
            service.placement.constraints.push(Constraint {
                key: ConstraintKey::Hostname,
                equal: false,
                value: node.name.to_string(),
            });
        }
    }
    Ok(warnings)
}

/// Carries earlier adoptions over. Returns the new volumes, each with the names under which its
/// data may exist, starting with its own.
fn new_volumes(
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

fn adopt_volumes(
    spec: &mut DeploymentSpec,
    candidates: &BTreeMap<String, Vec<String>>,
    found: &Found<'_>,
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

fn is_unpinned(service: &ServiceSpec) -> bool {
    matches!(service.placement.policy, PlacementPolicy::Spread | PlacementPolicy::Pack)
        && !service
            .placement
            .constraints
            .iter()
            .any(|it| it.equal && it.key == ConstraintKey::Hostname)
}

/// Returns the nodes that lack a bound path which another node has, unless that would exclude every
/// eligible node.
fn lacking_paths<'a>(service: &ServiceSpec, found: &Found<'a>) -> Vec<&'a Node> {
    let lacks = |inventory: &Inventory, mount: &Mount| {
        mount.bind_source().is_some_and(|path| {
            // A directory that the daemon cannot see counts as missing if it is to hold data.
            let is_here =
                inventory.paths.get(path).copied().unwrap_or(mount.host_folder().is_none());
            !is_here && found.iter().any(|(_, other)| other.paths.get(path) == Some(&true))
        })
    };
    let admitted = found.iter().filter(|(node, _)| service.placement.admits(node));
    let (lacking, having): (Vec<_>, Vec<_>) =
        admitted.partition(|(_, it)| service.container.mounts.iter().any(|mount| lacks(it, mount)));
    lacking.into_iter().filter(|_| !having.is_empty()).map(|(node, _)| *node).collect()
}
