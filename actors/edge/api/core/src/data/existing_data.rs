//! Finds data that the hosts had before an apply: docker compose volumes and bound directories.
//!
//! No service starts on an empty volume or directory while another node has its data.

use super::project::Home;
use jaco_endpoints::view::{PathKind, ProjectFiles};
use jaco_inspect::{Inventory, InventoryRequest};
use jaco_model::entity::{Node, Slot};
use jaco_model::level;
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceMode, ServiceSpec,
};
use jaco_model::template::Task;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that have answered a search, each with its inventory.
pub(super) type Found<'a> = [(&'a Node, Inventory)];

/// Asks for the `candidates` of adoption, and for the data of the services that any node may run.
pub(super) fn request(
    state: &State,
    spec: &DeploymentSpec,
    candidates: &BTreeMap<String, Vec<String>>,
) -> InventoryRequest {
    let free = spec.services.values().filter(|it| state.nodes.len() > 1 && is_unpinned(it));
    let external = free.clone().flat_map(|it| external_volumes(spec, it));
    InventoryRequest {
        volumes: candidates.values().flatten().chain(external).cloned().collect(),
        paths: free
            .flat_map(|it| first_mounts(spec, it))
            .filter_map(|mount| mount.bind_source().map(str::to_owned))
            .collect(),
        ..InventoryRequest::default()
    }
}

/// Corrects the answers of the nodes where a better source exists.
pub(super) fn complete(found: &mut Found<'_>, project: &ProjectFiles, home: Option<&Home>) {
    for (node, inventory) in found {
        // The caller may see more of its own host than an older daemon does.
        let seen = project.paths.iter().filter(|_| home.is_some_and(|it| it.node.id == node.id));
        inventory.paths.extend(seen.map(|(path, it)| (path.clone(), *it != PathKind::Missing)));
        // The search for writers is more exact, and names the container.
        if level::of_version(&node.facts.version) >= level::WRITER_LISTS {
            inventory.volumes.values_mut().for_each(|is_in_use| *is_in_use = false);
        }
    }
}

/// Keeps each service off the nodes that lack its data.
pub(super) fn exclude_lacking_nodes(state: &State, spec: &mut DeploymentSpec, found: &Found<'_>) {
    let all: Vec<_> = spec.services.values().map(|it| exclusions(state, spec, it, found)).collect();
    for (service, exclusions) in spec.services.values_mut().zip(all) {
        service.placement.constraints.extend(exclusions);
    }
}

/// Keeps [`Constraint::data`] from older nodes, and from making a revision all by itself.
/// [`Constraint::ignores_case`] makes one only if it decides on some node.
pub(super) fn settle_constraints(state: &State, spec: &mut DeploymentSpec) {
    let without_data = |spec: &DeploymentSpec| {
        let mut spec = spec.clone();
        let all = spec.services.values_mut().flat_map(|it| &mut it.placement.constraints);
        all.for_each(|it| it.data.clear());
        let services = spec.services.values_mut().chain(spec.disabled.values_mut());
        for it in services.flat_map(|it| &mut it.placement.constraints) {
            let exact = Constraint { ignores_case: false, ..it.clone() };
            if state.nodes.values().all(|node| node.satisfies(&exact) == node.satisfies(it)) {
                *it = exact;
            }
        }
        spec
    };
    let plain = without_data(spec);
    match state.current(&spec.name).filter(|it| without_data(&it.spec) == plain) {
        Some(current) => spec.clone_from(&current.spec),
        None if state.feature_level() < level::DATA_CONSTRAINTS => *spec = plain,
        None => {}
    }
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

/// Returns the names of the external volumes of a service that each node has its own of.
fn external_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a String> {
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes.filter(|it| it.external && !it.per_replica).map(|it| &it.name)
}

/// Returns a constraint against each node that lacks a bound path or data which another node has,
/// unless that would exclude every eligible node.
fn exclusions(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    found: &Found<'_>,
) -> Vec<Constraint> {
    let key = (spec.name.clone(), service.name.clone());
    let running: BTreeSet<_> = state.instances_of_service(&key).map(|it| &it.node).collect();
    let before = state.current(&spec.name).and_then(|it| it.spec.services.get(&service.name));
    let (mounts, first) = (&service.container.mounts, first_mounts(spec, service));
    let is_single = service.mode == ServiceMode::Replicated { replicas: 1 }
        && service.data_directory().is_some();
    let lacking = |node: &Node, here: &Inventory| {
        let misses = |has: &dyn Fn(&Inventory) -> bool| {
            !has(here) && found.iter().any(|(_, other)| has(other))
        };
        // A path that a node cannot check counts as missing.
        let paths = mounts.iter().filter_map(Mount::bind_source);
        let paths = paths.filter(|path| misses(&|it| it.paths.get(*path) == Some(&true)));
        let folders = first.iter().filter_map(Mount::host_directory);
        let folders = folders.filter(|path| is_single && misses(&|it| it.has_content(path)));
        let volumes = external_volumes(spec, service).map(String::as_str);
        let volumes = volumes.filter(|name| misses(&|it| it.volumes.contains_key(*name)));
        // A service that has its node stays with its data, and an unchanged apply changes nothing.
        let is_open = running.is_empty()
            || before.is_some_and(|it| it.placement.has_hostname(&node.name, false));
        paths.chain(folders.chain(volumes).filter(|_| is_open)).map(str::to_owned).collect()
    };
    let admitted = found.iter().filter(|(node, _)| service.placement.admits(node));
    let mut all: Vec<(_, BTreeSet<_>)> =
        admitted.map(|(node, it)| (node, lacking(node, it))).collect();
    if !is_unpinned(service) || all.iter().all(|(_, data)| !data.is_empty()) {
        return Vec::new();
    }
    // Excluding a node that already runs the service would evict its replicas.
    all.retain(|(node, data)| !data.is_empty() && !running.contains(&node.id));
    all.into_iter().map(|(node, data)| Constraint::for_data(&node.name, false, data)).collect()
}
