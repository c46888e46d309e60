//! Keeps a new revision from placing services away from their data, which a switch may have moved
//! since the revision was compiled.
//!
//! Tested by `testdata/apply/moved_paths.txt` of the API.

use super::data_constraints::member;
use crate::State;
use crate::apply::{Tx, replay};
use crate::rules::data::location::{Location, Seeker};
use crate::rules::data::pins::pins_of;
use jaco_model::data::{DataSource, Declaration, data_of, parts_of};
use jaco_model::entity::{Node, NodeStatus, Replica, RevisionRecord, Slot};
use jaco_model::name::replica_in;
use jaco_model::spec::{Constraint, DeploymentSpec, Placement, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Data of a service, on a member that the service's placement excludes.
struct ExcludedData<'a> {
    name: String,
    node: &'a Node,
}

/// Rejects an apply that was compiled before a switch moved one of its project paths. A switch
/// changes no revision's number, so the expected revision does not show it.
pub(in crate::apply) fn check_not_outdated(
    state: &State,
    spec: &DeploymentSpec,
) -> Result<(), Fault> {
    let Some(current) = state.current(&spec.name) else { return Ok(()) };
    let present = current.spec.bound_paths();
    for (path, at) in spec.bound_paths() {
        let Some(now) = present.get(path).filter(|now| now.directory == at.directory) else {
            continue;
        };
        // A `--rebind` keeps the list of the nodes that the path has left.
        if now.moved_from.contains(&at.node) && !at.moved_from.contains(&at.node) {
            let message = format!("./{path} was moved to {} during this apply", now.node);
            let fault = Fault::new(ErrorCode::RevisionConflict, message);
            return Err(fault.with_deployment(&spec.name).with("hint", "apply again"));
        }
    }
    Ok(())
}

/// Lets the slots leave their data if `spec` binds a path again on a node that it was moved from.
/// The API compiles such a spec only for `--rebind --new-volumes`.
pub(in crate::apply) fn on_rebind(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    let state = tx.state.clone();
    let Some(current) = state.current(&spec.name) else { return };
    let present = current.spec.bound_paths();
    for service in spec.services.values() {
        let returned = service.placement.bound_paths.iter().find(|(path, at)| {
            at.moved_from.contains(&at.node)
                && present.get(*path).is_some_and(|now| now.node != at.node)
        });
        let node = returned.and_then(|(_, at)| member(&state, at.node.as_str()));
        let Some(node) = node.filter(|node| service.placement.admits(node)) else { continue };
        let key = (spec.name.clone(), service.name.clone());
        for replica in state.replicas_of(&key) {
            if matches!(replica.slot, Slot::Index(_)) {
                tx.state
                    .put(Replica { restored_on: Some(node.id.clone()), ..Replica::clone(replica) });
            }
        }
        replace_misplaced(tx, spec, service);
    }
}

/// Replaces the replicas that run on a node which the service's placement excludes. They would
/// otherwise stay there until their next rollout. A job does not run again for this.
pub(in crate::apply) fn replace_misplaced(
    tx: &mut Tx<'_>,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) {
    if spec.job(service).is_some() {
        return;
    }
    let state = tx.state.clone();
    let key = (spec.name.clone(), service.name.clone());
    for replica in state.replicas_of(&key) {
        let is_misplaced = state.instances_of(&replica.id).any(|instance| {
            let node = state.nodes.get(&instance.node);
            node.is_some_and(|node| {
                node.status != NodeStatus::Down && !service.placement.admits(node)
            })
        });
        if is_misplaced {
            crate::apply::deploy::restart::request_replacement(tx, replica);
        }
    }
}

/// Rejects a user's rollback to a revision whose placement excludes the node of some data.
pub(in crate::apply) fn check_rollback(
    state: &State,
    target: &RevisionRecord,
) -> Result<(), Fault> {
    for service in target.spec.services.values() {
        let Some(ExcludedData { name, node }) = excluded_data(state, target, service) else {
            continue;
        };
        let host = &node.name;
        let message = format!(
            "revision {} does not let {} run on {host}, which has its data ({name}): {}",
            target.number,
            service.name,
            describe_exclusion(&service.placement, node)
        );
        let hint = "a rollback moves no data; move the service first with `jaco move`, or apply \
                    the earlier files with a placement that allows that node";
        let fault = Fault::new(ErrorCode::Unschedulable, message).with_service(&service.name);
        return Err(fault.with_host(host).with("hint", hint));
    }
    Ok(())
}

/// Returns the spec that an automatic rollback restores. A service that could not run with its data
/// keeps the current placement.
pub(in crate::apply) fn keep_with_data(
    state: &State,
    target: &RevisionRecord,
) -> Arc<DeploymentSpec> {
    let mut spec = target.spec.clone();
    let Some(current) = state.current(&target.spec.name) else { return spec };
    for (name, service) in &target.spec.services {
        let Some(excluded) = excluded_data(state, target, service) else { continue };
        let Some(present) = current.spec.services.get(name) else { continue };
        if present.mode != ServiceMode::Global
            && present.placement.admits(excluded.node)
            && let Some(restored) = Arc::make_mut(&mut spec).services.get_mut(name)
        {
            restored.placement = kept_placement(&present.placement, &service.placement);
        }
    }
    spec
}

/// Returns the `present` placement with the paths of the `restored` one. A path that only the latter
/// has still pins the service.
fn kept_placement(present: &Placement, restored: &Placement) -> Placement {
    let mut kept = Placement { bound_paths: restored.bound_paths.clone(), ..present.clone() };
    for (path, at) in &restored.bound_paths {
        match present.bound_paths.get(path) {
            Some(now) if now.directory == at.directory => {
                kept.bound_paths.insert(path.clone(), now.clone());
            }
            _ if restored.has_hostname(&at.node, true) && !kept.has_hostname(&at.node, true) => {
                let data = BTreeSet::from([format!("./{path}")]);
                kept.constraints.push(Constraint::for_data(&at.node, true, data));
            }
            _ => {}
        }
    }
    kept
}

fn excluded_data<'a>(
    state: &'a State,
    target: &RevisionRecord,
    service: &ServiceSpec,
) -> Option<ExcludedData<'a>> {
    if state.predates(replay::MOVES) || service.mode == ServiceMode::Global {
        return None;
    }
    let slots = state.slots_of(&target.spec, service);
    let mut all = Vec::new();
    for slot in &slots {
        all.extend(data_at_home(state, &target.spec, service, slot));
        all.extend(volumes_of(state, &target.spec, service, slot, slots.len() == 1));
    }
    for pin in pins_of(target, service) {
        let name = Vec::from_iter(pin.data.iter().map(String::as_str)).join(", ");
        all.extend(member(state, &pin.value).map(|node| ExcludedData { name, node }));
    }
    all.into_iter().find(|data| !service.placement.admits(data.node))
}

/// Returns a directory that the slot writes now and in `spec`, or else an anonymous volume that a
/// switch has brought. Other services may have directories of the same name on other nodes.
fn data_at_home<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    slot: &Slot,
) -> Option<ExcludedData<'a>> {
    let node = state.nodes.get(state.home_of(&spec.name, &service.name, slot)?)?;
    let current = state.live_spec(&spec.name)?;
    let task = Task::of_slot(current, current.services.get(&service.name)?, slot);
    let present = parts_of(current, task);
    let wanted = parts_of(spec, Task::of_slot(spec, service, slot));
    let is_written =
        |source: &&DataSource| present.iter().any(|(_, own)| own.is_reached_by(source));
    let mut written = wanted.iter().map(|(_, source)| source).filter(is_written);
    let directory = written.find_map(DataSource::directory).map(str::to_owned);
    let replica = replica_in(&spec.name, &service.name, slot);
    let brought = state.restored_anonymous(&replica, &node.id);
    let name = directory.or_else(|| Some(brought.first()?.part.target.clone()))?;
    Some(ExcludedData { name, node })
}

/// Returns the slot's named volumes on members, except those that may be created anew elsewhere.
fn volumes_of<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    slot: &Slot,
    is_only: bool,
) -> Vec<ExcludedData<'a>> {
    let home = state.home_of(&spec.name, &service.name, slot);
    let mut volumes = Vec::new();
    for used in data_of(spec, Task::of_slot(spec, service, slot)) {
        let Declaration::Volume(_, volume) = used.declaration else { continue };
        if !used.is_part() || volume.recreate_after.is_some() {
            continue;
        }
        let name = volume.name_for(slot);
        let is_exclusive = is_only || volume.shared || volume.per_replica;
        let records = state.records_of(&DataSource::parse(&name));
        if let Location::On(id) = (Seeker { slot, home, is_exclusive }).choose(&records)
            && let Some(node) = state.nodes.get(&id)
        {
            volumes.push(ExcludedData { name, node });
        }
    }
    volumes
}

fn describe_exclusion(placement: &Placement, node: &Node) -> String {
    let violated = placement.constraints.iter().find(|constraint| !node.satisfies(constraint));
    let Some(constraint) = violated else { return "the node is not among its hosts".to_owned() };
    let data = jaco_model::prose::list(&constraint.data);
    if data.is_empty() {
        format!("it has the constraint {constraint}")
    } else if constraint.equal {
        format!("it also needs {data} on {}", constraint.value)
    } else {
        format!("the node lacks {data}")
    }
}
