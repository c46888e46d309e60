//! Refuses an apply that would run a service on a node from which a switch has taken its project
//! path. The path is missing or outdated there, so the service would start without its data.

use crate::project::places;
use jaco_endpoints::view::ProjectFiles;
use jaco_model::entity::{DataChoice, Node};
use jaco_model::spec::{BoundPath, DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;

/// The nodes of a host path that was moved.
struct MovedPath<'a> {
    /// The member that has it.
    node: &'a Node,
    /// The other members that had it.
    left: Vec<&'a Node>,
}

pub(super) fn check(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
) -> Result<(), Fault> {
    if project.has_new_volumes() {
        return Ok(());
    }
    let places = places(state, &spec.name);
    for service in spec.services.values().filter(|service| service.mode != ServiceMode::Global) {
        for (path, at) in &service.placement.bound_paths {
            let Some(moved) = find(state, &spec.name, &places, &at.absolute(path)) else {
                continue;
            };
            let Some(old) = moved.return_of(service) else { continue };
            if !has_returned(state, spec, service, &moved) {
                return Err(would_start_empty(service, path, at, old, moved.node));
            }
        }
    }
    Ok(())
}

impl MovedPath<'_> {
    /// Returns a node without the path on which the service may run, unless it may run with the path.
    fn return_of(&self, service: &ServiceSpec) -> Option<&Node> {
        if service.placement.admits(self.node) {
            return None;
        }
        self.left.iter().copied().find(|node| service.placement.admits(node))
    }
}

/// The revisions of a deleted deployment are gone, but its retired copies still name the old nodes.
fn find<'a>(
    state: &'a State,
    deployment: &DeploymentName,
    places: &BTreeMap<String, BoundPath>,
    path: &str,
) -> Option<MovedPath<'a>> {
    let place = places.get(path);
    let members = || state.nodes.values().map(|node| &**node);
    let has_written = |node: &&Node| {
        let mut records = node.directories.iter();
        records.any(|written| written.path == path && written.deployment == *deployment)
    };
    let node = match place {
        Some(place) => members().find(|node| node.name == place.node)?,
        None => members().find(has_written)?,
    };
    let has_left = |other: &&Node| {
        state.has_data_left(path, &other.id)
            || place.is_some_and(|place| place.moved_from.contains(&other.name))
    };
    let left = members().filter(|other| other.id != node.id).filter(has_left).collect();
    Some(MovedPath { node, left })
}

/// Returns true if an earlier apply with `--new-volumes` has made the same choice.
fn has_returned(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    moved: &MovedPath<'_>,
) -> bool {
    let current = state.current(&spec.name);
    let deployed = current.and_then(|record| record.spec.services.get(&service.name));
    deployed.is_some_and(|deployed| {
        deployed.placement.bound_paths == service.placement.bound_paths
            && moved.return_of(deployed).is_some()
    })
}

fn would_start_empty(
    service: &ServiceSpec,
    path: &str,
    at: &BoundPath,
    old: &Node,
    new: &Node,
) -> Fault {
    let name = &service.name;
    let host = &new.name;
    let message = format!(
        "./{path} was moved from {} to {host}, and {name} would start without that data",
        old.name
    );
    let hint = if at.node == *host {
        format!("let {name} run on both nodes, apply, and bring it back with `jaco move`")
    } else {
        format!(
            "keep the path on {host}, as an apply on that node does, and bring it back with `jaco \
             move`; or add --new-volumes to start without the data"
        )
    };
    let mut fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "path");
    if at.node != *host {
        fault = DataChoice::offer(fault, &[DataChoice::NewVolumes]);
    }
    fault.with_service(name).with_host(host).with("hint", hint)
}
