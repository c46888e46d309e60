//! Finds data that the hosts had before an apply: docker compose volumes and bound directories.
//!
//! No service starts on an empty volume or directory while another node has its data.

use crate::adoption::{adopt_volumes, new_volumes};
use crate::backend::{Inventory, InventoryRequest};
use crate::context::Api;
use jaco_model::entity::{Node, NodeStatus, Slot};
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceMode, ServiceSpec,
};
use jaco_model::template::Task;
use jaco_model::view::{PathKind, ProjectFiles, Warning};
use jaco_model::{ErrorCode, Fault, level};
use jaco_state::State;
use std::collections::BTreeSet;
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
    let external = free.clone().flat_map(|it| external_volumes(spec, it));
    let request = InventoryRequest {
        volumes: candidates.values().flatten().chain(external).cloned().collect(),
        paths: free
            .flat_map(|it| first_mounts(spec, it))
            .filter_map(|mount| mount.bind_source().map(str::to_owned))
            .collect(),
        ..InventoryRequest::default()
    };
    if request == InventoryRequest::default() {
        return Ok(Vec::new());
    }
    let (mut found, warnings) = search_nodes(api, state, &request).await;
    for (_, inventory) in
        found.iter_mut().filter(|(node, _)| home.is_some_and(|it| it.id == node.id))
    {
        // The caller may see more of its own host than an older daemon does.
        let seen = project.paths.iter().map(|(path, it)| (path.clone(), *it != PathKind::Missing));
        inventory.paths.extend(seen);
    }
    for (node, inventory) in &mut found {
        // The search for writers is more exact, and names the container.
        if level::of_version(&node.facts.version) >= level::WRITER_LISTS {
            inventory.volumes.values_mut().for_each(|is_in_use| *is_in_use = false);
        }
    }
    adopt_volumes(spec, &candidates, &found, project.volumes)?;
    let excluded: Vec<_> =
        spec.services.values().map(|it| lacking_nodes(state, spec, it, &found)).collect();
    for (service, nodes) in spec.services.values_mut().zip(excluded) {
        service.placement.constraints.extend(nodes.into_iter().map(exclusion));
    }
    Ok(warnings)
}

/// Returns the inventory of each node that answers, and a warning for each other node.
pub(crate) async fn search_nodes<'a>(
    api: &Api,
    state: &'a State,
    request: &InventoryRequest,
) -> (Vec<(&'a Node, Inventory)>, Vec<Warning>) {
    let query = async |node: &Arc<Node>| match node.status {
        NodeStatus::Down => Err(Fault::new(ErrorCode::NodeUnreachable, "it is down")),
        _ => api.backend.inventory(&node.id, request).await,
    };
    let responses = futures_util::future::join_all(state.nodes.values().map(query)).await;
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (node, response) in state.nodes.values().map(AsRef::<Node>::as_ref).zip(responses) {
        match response {
            Ok(inventory) => found.push((node, inventory)),
            Err(fault) => {
                let message =
                    format!("{} was not searched for existing data: {}", node.name, fault.message);
                warnings.push(Fault { message, ..fault });
            }
        }
    }
    (found, warnings)
}

fn is_unpinned(service: &ServiceSpec) -> bool {
    matches!(service.placement.policy, PlacementPolicy::Spread | PlacementPolicy::Pack)
        && !service
            .placement
            .constraints
            .iter()
            .any(|it| it.equal && it.key == ConstraintKey::Hostname)
}

/// Returns the mounts of the first replica, with the templates expanded that depend on no node.
fn first_mounts(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<Mount> {
    let (deployment, slot) = (&spec.name, &Slot::Index(0));
    Task { deployment, service, slot, node: None, instance: None }.with_mounts().mounts.clone()
}

fn exclusion(node: &Node) -> Constraint {
    Constraint { key: ConstraintKey::Hostname, equal: false, value: node.name.to_string() }
}

/// Returns the names of the external volumes of a service that each node has its own of.
fn external_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a String> {
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes.filter(|it| it.external && !it.per_replica).map(|it| &it.name)
}

/// Returns the nodes that lack a bound path or data which another node has, unless that would
/// exclude every eligible node.
fn lacking_nodes<'a>(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    found: &Found<'a>,
) -> Vec<&'a Node> {
    let key = (spec.name.clone(), service.name.clone());
    let running: BTreeSet<_> = state.instances_of_service(&key).map(|it| &it.node).collect();
    let before = state.current(&spec.name).and_then(|it| it.spec.services.get(&service.name));
    let (mounts, first) = (&service.container.mounts, first_mounts(spec, service));
    let misses = |here: &Inventory, has: &dyn Fn(&Inventory) -> bool| {
        !has(here) && found.iter().any(|(_, other)| has(other))
    };
    // A path that a node cannot check counts as missing.
    let lacks_path = |here: &Inventory| {
        let mut paths = mounts.iter().filter_map(Mount::bind_source);
        paths.any(|path| misses(here, &|it| it.paths.get(path) == Some(&true)))
    };
    let is_single = service.mode == ServiceMode::Replicated { replicas: 1 };
    let lacks_data = |here: &Inventory| {
        let mut folders = first.iter().filter_map(Mount::host_folder);
        is_single
            && service.data_folder().is_some()
            && folders.any(|path| misses(here, &|it| it.has_content(path)))
            || external_volumes(spec, service)
                .any(|name| misses(here, &|it| it.volumes.contains_key(name)))
    };
    let lacks = |(node, here): &&(&Node, Inventory)| {
        // A service that has its node stays with its data, and an unchanged apply changes nothing.
        let is_open = running.is_empty()
            || before.is_some_and(|it| it.placement.constraints.contains(&exclusion(node)));
        lacks_path(here) || is_open && lacks_data(here)
    };
    let admitted = found.iter().filter(|(node, _)| service.placement.admits(node));
    let (lacking, having): (Vec<_>, Vec<_>) = admitted.partition(lacks);
    if having.is_empty() || !is_unpinned(service) {
        return Vec::new();
    }
    // Excluding a node that already runs the service would evict its replicas.
    lacking.into_iter().map(|(node, _)| *node).filter(|it| !running.contains(&it.id)).collect()
}
