//! Updates the constraints that an apply has added for a host directory, once that directory of a
//! removed node is adopted or given up. Its replicas then go on without another apply.
//!
//! Every kept revision is updated, so that a rollback finds the data too. Placement is not part of
//! a spec hash, so no container is replaced.

use crate::apply::Tx;
use crate::rules::data::pins::is_generated;
use crate::{State, host_of};
use jaco_model::data::shares_data;
use jaco_model::entity::{Node, NodeStatus, RevisionRecord};
use jaco_model::spec::{Constraint, DeploymentSpec, Mount, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId, NodeName};
use std::sync::Arc;

/// Rejects the adoption of `path` by `to` if a replica that waits for it belongs to a project on
/// another member, where it would start empty.
pub(in crate::apply) fn check_adoption(
    state: &State,
    path: &str,
    to: &NodeId,
) -> Result<(), Fault> {
    let empty =
        state.replicas.values().filter(|replica| state.instances_of(&replica.id).next().is_none());
    for replica in empty {
        let Some(record) = state.current(&replica.deployment) else { continue };
        let service =
            record.spec.services.get(&replica.service).filter(|service| mounts(service, path));
        let node = service.and_then(|service| member(state, pinned_to(record, service)?));
        if let Some(node) = node.filter(|node| node.id != *to) {
            let id = &replica.id;
            let host = &node.name;
            let message = format!("{id} stays with its project on {host}; copy {path} there");
            return Err(Fault::new(ErrorCode::InUse, message).with_name(path).with_user(id));
        }
    }
    Ok(())
}

/// Lets the services that mount `path` of the removed node `from` run on `to`, or without `to`
/// start empty.
pub(in crate::apply) fn release(tx: &mut Tx<'_>, path: &str, from: &NodeId, to: Option<&NodeId>) {
    let state = tx.state.clone();
    let from = host_of(&state, from);
    let to = to.and_then(|id| state.nodes.get(id));
    for current in state.deployments.keys().filter_map(|name| state.current(name)) {
        let mut users = current.spec.services.values().filter(|service| mounts(service, path));
        let is_stranded = users.any(|service| pinned_to(current, service) == Some(&from))
            && member(&state, &from).is_none();
        let heir =
            is_stranded.then(|| to.or_else(|| choose_node(&state, current, &from))).flatten();
        for record in
            state.revisions.values().filter(|record| record.spec.name == current.spec.name)
        {
            let mut spec = match heir {
                Some(heir) => moved(record, &from, &heir.name),
                None => DeploymentSpec::clone(&record.spec),
            };
            for service in spec.services.values_mut().filter(|service| mounts(service, path)) {
                lift_exclusions(&state, record, service, path, to.map(|node| &node.name));
            }
            tx.state.put(RevisionRecord { spec: Arc::new(spec), ..RevisionRecord::clone(record) });
        }
    }
}

/// Returns the node on which a project starts empty.
fn choose_node<'a>(state: &'a State, record: &RevisionRecord, from: &str) -> Option<&'a Arc<Node>> {
    state.nodes.values().min_by_key(|node| {
        let spec = moved(record, from, &node.name);
        let placements = spec.services.values().map(|service| &service.placement);
        let fits = placements
            .filter(|placement| placement.has_hostname(&node.name, true))
            .all(|placement| placement.admits(node));
        (!fits, !node.schedulable, node.status != NodeStatus::Ready)
    })
}

/// Returns the spec of a revision with all the paths that its project has on `from` on `to`.
fn moved(record: &RevisionRecord, from: &str, to: &NodeName) -> DeploymentSpec {
    let mut spec = DeploymentSpec::clone(&record.spec);
    for ServiceSpec { placement, .. } in spec.services.values_mut() {
        for at in placement.bound_paths.values_mut().filter(|bound| bound.node.as_str() == from) {
            at.node = to.clone();
        }
        let pins = placement.constraints.iter_mut().filter(|pin| pin.equal && pin.value == from);
        pins.filter(|pin| is_generated(record, pin)).for_each(|pin| pin.value = to.to_string());
    }
    spec
}

/// Admits the node that has adopted `path`, or the nodes that lack only that path if it is given up.
fn lift_exclusions(
    state: &State,
    record: &RevisionRecord,
    service: &mut ServiceSpec,
    path: &str,
    to: Option<&NodeName>,
) {
    // A service that only reads the path stays with the copies on other nodes.
    let is_writer = service.local_directories().any(|own| is_part(own, path));
    let placement = &mut service.placement;
    let is_exclusion =
        |constraint: &Constraint| !constraint.equal && is_generated(record, constraint);
    let is_lifted = |constraint: &Constraint| match to {
        Some(to) => constraint.value == to.as_str(),
        None => is_writer && constraint.data.iter().all(|source| is_part(source, path)),
    };
    placement.constraints.retain(|constraint| !(is_exclusion(constraint) && is_lifted(constraint)));
    // As in an apply, paths that no node has restrict nothing.
    if !state.nodes.values().any(|node| placement.admits(node)) {
        placement.constraints.retain(|constraint| !is_exclusion(constraint));
    }
}

fn pinned_to<'a>(record: &RevisionRecord, service: &'a ServiceSpec) -> Option<&'a String> {
    let mut constraints = service.placement.constraints.iter();
    constraints.find(|pin| pin.equal && is_generated(record, pin)).map(|pin| &pin.value)
}

pub(in crate::apply) fn member<'a>(state: &'a State, name: &str) -> Option<&'a Arc<Node>> {
    state.nodes.values().find(|node| node.name.as_str() == name)
}

fn mounts(service: &ServiceSpec, path: &str) -> bool {
    service
        .container
        .mounts
        .iter()
        .filter_map(Mount::bind_source)
        .any(|source| is_part(source, path))
}

/// Returns true if the source of a mount, which may have a template, reaches the data at `path`.
fn is_part(source: &str, path: &str) -> bool {
    shares_data(source, path)
        || source.split_once("{{").is_some_and(|(fixed, _)| path.starts_with(fixed))
}
