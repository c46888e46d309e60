//! Keeps the anonymous volumes of a service that was removed or deleted, and leads it back to them.
//!
//! A node removes such a volume once [`State::keeps_anonymous_volumes`] is false. The record of a
//! service that has returned stays until it expires, because its replicas are added later.

use super::former_homes;
use crate::apply::Tx;
use crate::apply::deploy::schedule::stale;
use crate::{DeletedDeployment, State, UnusedAnonymous};
use jaco_model::database::Database;
use jaco_model::entity::{Deployment, Replica, RetiredService, Slot};
use jaco_model::name::replica_in;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec};
use jaco_model::{DeploymentName, Fault, NodeId, ReplicaId, ServiceName, WallMs};
use std::collections::{BTreeMap, BTreeSet};

type RetiredServices = BTreeMap<ServiceName, RetiredService>;

/// Returns the retired services of a deployment whose next revision has `spec`. A first revision has
/// those of a deleted deployment of its name. A database that gives up its anonymous volumes, as for
/// a named one, is retired too.
pub(in crate::apply) fn after_revision(
    state: &State,
    spec: &DeploymentSpec,
    now: WallMs,
) -> RetiredServices {
    let is_leaving = |service: &ServiceName| {
        spec.services.get(service).is_none_or(|next| {
            state.has_anonymous_database(&spec.name, service)
                && !Database::uses_anonymous_volumes(&next.container)
        })
    };
    retire(state, &spec.name, now, is_leaving)
}

/// Returns the retired services of a deployment that is deleted without its volumes.
pub(in crate::apply) fn on_deletion(
    state: &State,
    deployment: &Deployment,
    now: WallMs,
) -> RetiredServices {
    let mut retired = retire(state, &deployment.name, now, |_| true);
    // The former homes end with the deployment, and are the only trace of a slot that is gone.
    for (replica, homes) in &deployment.former_homes {
        if let Some(last) = homes.last()
            && !state.replicas.contains_key(replica)
            && let Some(service) = retired.get_mut(&last.service)
        {
            service.homes.entry(replica.clone()).or_insert_with(|| last.node.clone());
        }
    }
    retired
}

/// Each leaving service is retired, because only the nodes know of the volumes of its earlier images.
fn retire(
    state: &State,
    name: &DeploymentName,
    now: WallMs,
    is_leaving: impl Fn(&ServiceName) -> bool,
) -> RetiredServices {
    let mut retired = state.retired_services_of(name).cloned().unwrap_or_default();
    let Some(current) = state.current(name) else { return retired };
    for (service, spec) in current.spec.services.iter().filter(|(service, _)| is_leaving(service)) {
        let earlier = retired.remove(service);
        let is_database = state.has_anonymous_database(name, service)
            || earlier.as_ref().is_some_and(|earlier| earlier.expires_at().is_none());
        let mut homes = earlier.map(|earlier| earlier.homes).unwrap_or_default();
        if current.with_anonymous_volumes.contains(service) {
            for replica in state.replicas_of(&(name.clone(), service.clone())) {
                let home = state.home_of(name, service, &replica.slot);
                homes.extend(home.map(|node| (replica.id.clone(), node.clone())));
            }
        }
        let has_left = state.has_left_database(name, service);
        let replaced_at = if has_left { paths_of_declared_data(spec) } else { BTreeSet::new() };
        let record = RetiredService { removed_at: now, homes, is_database, replaced_at };
        retired.insert(service.clone(), record);
    }
    retired
}

fn paths_of_declared_data(service: &ServiceSpec) -> BTreeSet<String> {
    let may_have_data = |mount: &&Mount| {
        !mount.read_only && matches!(mount.kind, MountKind::Volume { .. } | MountKind::Bind { .. })
    };
    let mounts = service.container.mounts.iter().filter(may_have_data);
    mounts.map(|mount| mount.target.clone()).collect()
}

/// Records the node of a database's slot that is about to be removed, as by scaling down, or that no
/// longer mounts its anonymous volumes.
pub(in crate::apply) fn record_database_home(tx: &mut Tx<'_>, replica: &Replica) {
    let Replica { id, deployment, service, slot: Slot::Index(_), .. } = replica else { return };
    let Some(node) = tx.state.database_home(deployment, service, id).cloned() else { return };
    let removed_at = tx.now;
    change(tx.state, deployment, |retired| {
        let mut homes = retired.remove(service).map(|earlier| earlier.homes).unwrap_or_default();
        homes.insert(id.clone(), node);
        let replaced_at = BTreeSet::new();
        let record = RetiredService { removed_at, homes, is_database: true, replaced_at };
        retired.insert(service.clone(), record);
    });
}

/// Updates that record if a switch has put the data of the slot on `node`.
pub(super) fn after_switch(
    state: &mut State,
    name: &DeploymentName,
    service: &ServiceName,
    slot: &Slot,
    node: &NodeId,
) {
    // A switch takes along only the volumes that are mounted.
    if state.has_left_database(name, service) {
        return;
    }
    change(state, name, |retired| {
        if let Some(database) = retired.get_mut(service).filter(|retired| retired.is_database)
            && let Some(home) = database.homes.get_mut(&replica_in(name, service, slot))
        {
            home.clone_from(node);
        }
    });
}

/// Returns the services of `spec` that come back to anonymous volumes.
pub(in crate::apply) fn returning(state: &State, spec: &DeploymentSpec) -> Vec<ServiceName> {
    let returns = |service: &&ServiceSpec| {
        let Some(retired) = state.retired_service(&spec.name, &service.name) else { return false };
        let is_still_replaced = !retired.replaced_at.is_empty()
            && retired.replaced_at.is_subset(&paths_of_declared_data(service));
        !state.declares_service(&spec.name, &service.name)
            && !service.has_explicit_start_first()
            && !retired.homes.is_empty()
            && !is_still_replaced
    };
    spec.services.values().filter(returns).map(|service| service.name.clone()).collect()
}

/// Returns the node on which a new replica has retired volumes. From then on, the replica's own
/// record says where they are. Only a database waits for a node that was removed. One that mounts
/// other data now is not tied to these volumes, which stay retired.
pub(in crate::apply) fn take_home(
    state: &mut State,
    name: &DeploymentName,
    service: &ServiceName,
    replica: &ReplicaId,
) -> Option<NodeId> {
    let home = state.retired_service(name, service)?.homes.get(replica)?.clone();
    if state.has_left_database(name, service) {
        return None;
    }
    forget_home(state, name, service, replica);
    if state.nodes.contains_key(&home) || state.has_anonymous_database(name, service) {
        return Some(home);
    }
    None
}

/// Gives up the anonymous volumes that have this name on a node. Returns false if there are none that
/// a user may remove.
pub(super) fn give_up(tx: &mut Tx<'_>, volume: &str, node: &NodeId) -> bool {
    let state = tx.state.clone();
    let is_meant = |unused: &UnusedAnonymous<'_>| {
        unused.name() == volume && unused.node == node && unused.is_removable()
    };
    let Some(unused) = state.unused_anonymous().into_iter().find(is_meant) else { return false };
    let UnusedAnonymous { deployment, service, replica, .. } = unused;
    if let Some(waiting) = state.replicas.get(replica) {
        tx.state.put(Replica { restored_on: None, ..Replica::clone(waiting) });
    }
    forget_home(tx.state, deployment, service, replica);
    former_homes::forget_replica(tx.state, deployment, replica);
    let retired = tx.state.retired_service(deployment, service);
    if retired.is_some_and(|retired| retired.homes.is_empty()) {
        end(tx.state, deployment, service);
    }
    tx.mark_changed(deployment);
    true
}

pub(in crate::apply) fn expire(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Fault> {
    let due = tx.state.retired_service(name, service).and_then(RetiredService::expires_at);
    if due.is_none_or(|due| due > tx.now) {
        return Err(stale(format!("the volumes of {name}/{service} stay")));
    }
    end(tx.state, name, service);
    tx.mark_changed(name);
    Ok(())
}

fn end(state: &mut State, name: &DeploymentName, service: &ServiceName) {
    change(state, name, |retired| _ = retired.remove(service));
    if !state.declares_service(name, service) {
        former_homes::forget_service(state, name, service);
    }
}

fn forget_home(state: &mut State, name: &DeploymentName, service: &ServiceName, id: &ReplicaId) {
    change(state, name, |retired| {
        if let Some(service) = retired.get_mut(service) {
            service.homes.remove(id);
        }
    });
}

/// Edits the retired services of a deployment, also if it was deleted.
fn change(state: &mut State, name: &DeploymentName, edit: impl FnOnce(&mut RetiredServices)) {
    if let Some(deployment) = state.deployments.get(name) {
        let mut deployment = Deployment::clone(deployment);
        edit(&mut deployment.retired);
        state.put(deployment);
    } else if let Some(deleted) = state.deleted_deployments.get(name) {
        let mut deleted = DeletedDeployment::clone(deleted);
        edit(&mut deleted.retired);
        state.put(deleted);
    }
}
