//! Finds data that the hosts had before an apply: docker compose volumes and bound directories.
//!
//! No service starts on an empty volume or directory while another node has its data.

use super::adoption::Candidates;
use crate::inventory::{Found, Inventory, InventoryRequest};
use crate::project::Home;
use jaco_endpoints::view::{PathKind, ProjectFiles};
use jaco_model::entity::Slot;
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceMode, ServiceSpec,
};
use jaco_model::template::Task;
use jaco_state::State;
use std::collections::BTreeSet;

/// Asks for the `candidates` of adoption, and for the data of the services that any node may run.
pub(super) fn request(
    state: &State,
    spec: &DeploymentSpec,
    candidates: &Candidates,
) -> InventoryRequest {
    let volumes = candidates.values().flatten().cloned().collect();
    let mut request = InventoryRequest { volumes, ..InventoryRequest::default() };
    if state.nodes.len() <= 1 {
        return request;
    }
    for service in spec.services.values().filter(|service| is_unpinned(service)) {
        request.volumes.extend(external_volumes(spec, service).cloned());
        let mounts = first_mounts(spec, service);
        request.paths.extend(mounts.iter().filter_map(Mount::bind_source).map(str::to_owned));
    }
    request
}

/// Corrects the answers of the nodes where a better source exists.
pub(super) fn complete(found: &mut Found<'_>, project: &ProjectFiles, home: Option<&Home>) {
    for (node, inventory) in found {
        // The caller may see more of its own host than the daemon does.
        if home.is_some_and(|home| home.node.id == node.id) {
            for (path, kind) in &project.paths {
                inventory.paths.insert(path.clone(), *kind != PathKind::Missing);
            }
        }
    }
}

/// Keeps each service off the nodes that lack its data.
pub(super) fn exclude_lacking_nodes(state: &State, spec: &mut DeploymentSpec, found: &Found<'_>) {
    let services = spec.services.values();
    let all: Vec<_> = services.map(|service| exclusions(state, spec, service, found)).collect();
    for (service, exclusions) in spec.services.values_mut().zip(all) {
        service.placement.constraints.extend(exclusions);
    }
}

/// Keeps [`Constraint::data`] from making a revision all by itself.
/// [`Constraint::ignores_case`] makes one only if it decides on some node.
pub(crate) fn settle_constraints(state: &State, spec: &mut DeploymentSpec) {
    if let Some(current) = state.current(&spec.name)
        && with_plain_constraints(state, &current.spec) == with_plain_constraints(state, spec)
    {
        spec.clone_from(&current.spec);
    }
}

/// Returns `spec` without the parts of its constraints that admit or exclude no node.
fn with_plain_constraints(state: &State, spec: &DeploymentSpec) -> DeploymentSpec {
    let mut spec = spec.clone();
    for service in spec.services.values_mut() {
        for constraint in &mut service.placement.constraints {
            constraint.data.clear();
        }
    }
    for service in spec.services.values_mut().chain(spec.disabled.values_mut()) {
        for constraint in &mut service.placement.constraints {
            let exact = Constraint { ignores_case: false, ..constraint.clone() };
            if state.nodes.values().all(|node| node.satisfies(&exact) == node.satisfies(constraint))
            {
                *constraint = exact;
            }
        }
    }
    spec
}

fn is_unpinned(service: &ServiceSpec) -> bool {
    let placement = &service.placement;
    let names_a_host =
        |constraint: &Constraint| constraint.equal && constraint.key == ConstraintKey::Hostname;
    matches!(placement.policy, PlacementPolicy::Spread | PlacementPolicy::Pack)
        && !placement.constraints.iter().any(names_a_host)
}

/// Returns the mounts of the first replica, with the templates expanded that depend on no node.
fn first_mounts(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<Mount> {
    let slot = &Slot::Index(0);
    let task = Task { deployment: &spec.name, service, slot, node: None, instance: None };
    task.with_mounts().mounts.clone()
}

/// Returns the names of the external volumes of a service that each node has its own of.
fn external_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a String> {
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes.filter(|volume| volume.external && !volume.per_replica).map(|volume| &volume.name)
}

/// Returns a constraint against each node that lacks a bound path or data which another node has,
/// unless that would exclude every eligible node.
fn exclusions(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    found: &Found<'_>,
) -> Vec<Constraint> {
    if !is_unpinned(service) {
        return Vec::new();
    }
    let key = (spec.name.clone(), service.name.clone());
    let running: BTreeSet<_> =
        state.instances_of_service(&key).map(|instance| &instance.node).collect();
    let before =
        state.current(&spec.name).and_then(|record| record.spec.services.get(&service.name));
    let mut lacks = Vec::new();
    for (node, inventory) in found.iter().filter(|(node, _)| service.placement.admits(node)) {
        let mut lacking = lacking_paths(service, inventory, found);
        // A service that has its node stays with its data, and an unchanged apply changes nothing.
        let was_excluded =
            before.is_some_and(|before| before.placement.has_hostname(&node.name, false));
        if running.is_empty() || was_excluded {
            lacking.extend(lacking_data(spec, service, inventory, found));
        }
        lacks.push((node, lacking));
    }
    if lacks.iter().all(|(_, data)| !data.is_empty()) {
        return Vec::new();
    }
    // Excluding a node that already runs the service would evict its replicas.
    lacks.retain(|(node, data)| !data.is_empty() && !running.contains(&node.id));
    lacks.into_iter().map(|(node, data)| Constraint::for_data(&node.name, false, data)).collect()
}

/// Returns the bound paths that exist elsewhere but not `here`. A path that a node cannot check
/// counts as missing.
fn lacking_paths(service: &ServiceSpec, here: &Inventory, found: &Found<'_>) -> BTreeSet<String> {
    let mut lacking = BTreeSet::new();
    for path in service.container.mounts.iter().filter_map(Mount::bind_source) {
        if is_only_elsewhere(here, found, |inventory| inventory.paths.get(path) == Some(&true)) {
            lacking.insert(path.to_owned());
        }
    }
    lacking
}

/// Returns the external volumes, and the directories of a single replica, that have data elsewhere
/// but not `here`.
fn lacking_data(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    here: &Inventory,
    found: &Found<'_>,
) -> BTreeSet<String> {
    let mut lacking = BTreeSet::new();
    if service.mode == (ServiceMode::Replicated { replicas: 1 })
        && service.data_directory().is_some()
    {
        for path in first_mounts(spec, service).iter().filter_map(Mount::host_directory) {
            if is_only_elsewhere(here, found, |inventory| inventory.has_content(path)) {
                lacking.insert(path.to_owned());
            }
        }
    }
    for name in external_volumes(spec, service) {
        if is_only_elsewhere(here, found, |inventory| inventory.volumes.contains_key(name)) {
            lacking.insert(name.clone());
        }
    }
    lacking
}

fn is_only_elsewhere(
    here: &Inventory,
    found: &Found<'_>,
    has: impl Fn(&Inventory) -> bool,
) -> bool {
    !has(here) && found.iter().any(|(_, other)| has(other))
}
