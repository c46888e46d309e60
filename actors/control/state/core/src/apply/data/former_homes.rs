//! Records the nodes on which replicas leave anonymous volumes, and leads a rollback back to them.
//!
//! A drain or the loss of a node leaves no record: no rollback undoes it, so none may bring back
//! the older data. The scheduler prefers a former home for a slot that needs a new node.
//!
//! Tested by `tests/previews/former_homes.rs` of the API's core.

use crate::State;
use crate::apply::Tx;
use jaco_model::entity::{Deployment, FormerHome, Instance, Replica, RevisionRecord, Slot};
use jaco_model::{DeploymentName, NodeId, ReplicaId, Revision, ServiceName};

/// Records the node of a slot that was just removed.
pub(in crate::apply) fn after_removal(state: &mut State, replica: &Replica) {
    let key = (replica.deployment.clone(), replica.service.clone());
    if let Some(last) = replica.past.last()
        && has_anonymous_volumes(state, last)
        && state.keeps_anonymous_volumes(&key)
    {
        record(state, replica, replica.restored_on.as_ref().unwrap_or(&last.node));
    }
}

/// Updates the records of a slot whose instance `next` is about to be stored.
pub(in crate::apply) fn before_placement(state: &mut State, replica: &Replica, next: &Instance) {
    let returns = homes_of(state, replica).iter().any(|home| home.node == next.node);
    if let Some(left) = node_left_by(state, replica, next) {
        let placement = state.spec_of(next).map(|service| &service.placement);
        let member = state.nodes.get(&left);
        let is_excluded = placement.zip(member).is_some_and(|(rules, node)| !rules.admits(node));
        if returns || is_excluded {
            record(state, replica, &left);
        }
    }
    if returns {
        let mut homes = homes_of(state, replica).to_vec();
        homes.retain(|home| home.node != next.node);
        store(state, replica, homes);
    }
}

/// Returns the node that has anonymous volumes of the slot which `next` does not get.
fn node_left_by(state: &State, replica: &Replica, next: &Instance) -> Option<NodeId> {
    let last = state.present_or_last_instance(replica)?;
    if last.node == next.node || !has_anonymous_volumes(state, last) {
        return None;
    }
    // A switch has brought the data along, and has its own record of the old copy.
    let is_switched = !state.restored_anonymous(&replica.id, &next.node).is_empty();
    if is_switched { None } else { Some(last.node.clone()) }
}

/// Sends each replica back to the node that it had in the revision which `restored` repeats, if the
/// placement in `undone` keeps it away from there. Returns the services of these replicas.
pub(in crate::apply) fn on_rollback(
    tx: &mut Tx<'_>,
    undone: &RevisionRecord,
    restored: &RevisionRecord,
) -> Vec<ServiceName> {
    let Some(deployment) = tx.state.deployments.get(&restored.spec.name).cloned() else {
        return Vec::new();
    };
    let mut services = Vec::new();
    for (id, homes) in &deployment.former_homes {
        let state = &*tx.state;
        let Some(replica) = state.replicas.get(id) else { continue };
        let Some(home) = way_back(state, replica, homes, undone, restored) else { continue };
        // A rollback undoes no restore and no move.
        if state.anonymous_primaries(id).any(|copy| copy.key.node != home.node) {
            continue;
        }
        let replica = Replica { restored_on: Some(home.node.clone()), ..Replica::clone(replica) };
        crate::apply::deploy::restart::request_replacement(tx, &replica);
        services.push(home.service.clone());
    }
    services
}

/// A record has only the last stay on its node. So that stay also counts if a rollback to the same
/// revision began it, or if the restored placement excludes the node on which the replica runs.
fn way_back<'a>(
    state: &State,
    replica: &Replica,
    homes: &'a [FormerHome],
    undone: &RevisionRecord,
    restored: &RevisionRecord,
) -> Option<&'a FormerHome> {
    let number = restored.restored_from?;
    let placement = &restored.spec.services.get(&replica.service)?.placement;
    let mut nodes =
        state.instances_of(&replica.id).filter_map(|instance| state.nodes.get(&instance.node));
    let must_leave = nodes.any(|node| !placement.admits(node));
    let is_open = |home: &&FormerHome| is_open_again(state, home, undone, restored);
    if let Some(home) = homes.iter().find(|home| (home.entered_in..home.left_in).contains(&number))
    {
        return Some(home).filter(is_open);
    }
    let is_repeated = |home: &&FormerHome| {
        let entered = state.revision(&replica.deployment, home.entered_in);
        entered.is_some_and(|record| record.restored_from == Some(number))
    };
    let repeated = homes.iter().filter(is_open).rfind(is_repeated);
    if repeated.is_none() && must_leave {
        return homes.iter().rfind(is_open);
    }
    repeated
}

fn is_open_again(
    state: &State,
    home: &FormerHome,
    undone: &RevisionRecord,
    restored: &RevisionRecord,
) -> bool {
    let Some(node) = state.nodes.get(&home.node) else { return false };
    let Some(old) = undone.spec.services.get(&home.service) else { return false };
    let Some(new) = restored.spec.services.get(&home.service) else { return false };
    matches!(home.slot, Slot::Index(_))
        && restored.spec.job(new).is_none()
        && !new.has_explicit_start_first()
        && !old.placement.admits(node)
        && new.placement.admits(node)
        && node.schedulable
        && state.can_act(&home.node)
}

/// Drops the records of a service whose volumes the nodes remove.
pub(super) fn forget_service(state: &mut State, name: &DeploymentName, service: &ServiceName) {
    forget(state, name, |_, homes| homes.iter().any(|home| home.service == *service));
}

/// Drops the records of a replica whose volumes a user has given up.
pub(super) fn forget_replica(state: &mut State, name: &DeploymentName, replica: &ReplicaId) {
    forget(state, name, |id, _| id == replica);
}

fn forget(
    state: &mut State,
    name: &DeploymentName,
    is_meant: impl Fn(&ReplicaId, &[FormerHome]) -> bool,
) {
    let Some(deployment) = state.deployments.get(name) else { return };
    let mut deployment = Deployment::clone(deployment);
    deployment.former_homes.retain(|id, homes| !is_meant(id, homes));
    state.put(deployment);
}

fn has_anonymous_volumes(state: &State, instance: &Instance) -> bool {
    let name = &instance.deployment;
    let record = state.revision(name, instance.revision).or(state.current(name));
    record.is_some_and(|record| record.with_anonymous_volumes.contains(&instance.service))
}

fn record(state: &mut State, replica: &Replica, node: &NodeId) {
    let Some(deployment) = state.deployments.get(&replica.deployment) else { return };
    if deployment.deleting.is_some() {
        return;
    }
    let mut homes = homes_of(state, replica).to_vec();
    homes.retain(|home| home.node != *node);
    let entered_in = homes.last().map_or(Revision(0), |previous| previous.left_in);
    homes.push(FormerHome {
        service: replica.service.clone(),
        slot: replica.slot.clone(),
        node: node.clone(),
        entered_in,
        left_in: deployment.revision,
    });
    homes.retain(|home| state.nodes.contains_key(&home.node));
    store(state, replica, homes);
}

fn homes_of<'a>(state: &'a State, replica: &Replica) -> &'a [FormerHome] {
    let Some(deployment) = state.deployments.get(&replica.deployment) else { return &[] };
    deployment.former_homes.get(&replica.id).map(Vec::as_slice).unwrap_or_default()
}

fn store(state: &mut State, replica: &Replica, homes: Vec<FormerHome>) {
    let mut deployment = Deployment::clone(&state.deployments[&replica.deployment]);
    if homes.is_empty() {
        deployment.former_homes.remove(&replica.id);
    } else {
        deployment.former_homes.insert(replica.id.clone(), homes);
    }
    state.put(deployment);
}
