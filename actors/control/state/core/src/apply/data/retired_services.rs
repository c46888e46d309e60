//! Keeps the anonymous volumes of a removed service for some days, and leads it back to them.
//!
//! A node removes such a volume once [`State::keeps_anonymous_volumes`] is false. The record of a
//! service that has returned stays until it expires, because its replicas are added later.

use crate::State;
use crate::apply::Tx;
use crate::apply::deploy::schedule::stale;
use jaco_model::entity::{Deployment, RetiredService};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, Fault, NodeId, ReplicaId, ServiceName, WallMs, level};
use std::collections::BTreeMap;

/// Returns the retired services of a deployment whose next revision has `spec`.
///
/// Each removed service is retired, because only the nodes know of the volumes of its earlier images.
pub(in crate::apply) fn after_revision(
    state: &State,
    spec: &DeploymentSpec,
    now: WallMs,
) -> BTreeMap<ServiceName, RetiredService> {
    let name = &spec.name;
    let Some((deployment, current)) = state.deployments.get(name).zip(state.current(name)) else {
        return BTreeMap::new();
    };
    let mut retired = deployment.retired.clone();
    if state.feature_level() < level::RETIRED_SERVICES {
        return retired;
    }
    for service in current.spec.services.keys().filter(|old| !spec.services.contains_key(*old)) {
        let mut homes = retired.remove(service).map(|earlier| earlier.homes).unwrap_or_default();
        if current.with_anonymous_volumes.contains(service) {
            for replica in state.replicas_of(&(name.clone(), service.clone())) {
                let home = state.home_of(name, service, &replica.slot);
                homes.extend(home.map(|node| (replica.id.clone(), node.clone())));
            }
        }
        retired.insert(service.clone(), RetiredService { removed_at: now, homes });
    }
    retired
}

/// Returns the services of `spec` that come back to anonymous volumes.
pub(in crate::apply) fn returning(state: &State, spec: &DeploymentSpec) -> Vec<ServiceName> {
    let Some(current) = state.current(&spec.name) else { return Vec::new() };
    let returns = |service: &&ServiceName| {
        let retired = state.retired_service(&spec.name, service);
        !current.spec.services.contains_key(*service)
            && !spec.services[*service].has_explicit_start_first()
            && retired.is_some_and(|retired| !retired.homes.is_empty())
    };
    spec.services.keys().filter(returns).cloned().collect()
}

/// Returns the member on which a new replica has retired volumes. From then on, the replica's own
/// record says where they are.
pub(in crate::apply) fn take_home(
    state: &mut State,
    name: &DeploymentName,
    service: &ServiceName,
    replica: &ReplicaId,
) -> Option<NodeId> {
    state.retired_service(name, service)?;
    let mut deployment = Deployment::clone(&state.deployments[name]);
    let home = deployment.retired.get_mut(service)?.homes.remove(replica);
    state.put(deployment);
    home.filter(|node| state.nodes.contains_key(node))
}

pub(in crate::apply) fn expire(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Fault> {
    let retired = tx.state.retired_service(name, service);
    if retired.is_none_or(|retired| retired.expires_at() > tx.now) {
        return Err(stale(format!("the volumes of {name}/{service} stay")));
    }
    let mut deployment = Deployment::clone(&tx.state.deployments[name]);
    deployment.retired.remove(service);
    if tx.state.current(name).is_none_or(|record| !record.spec.services.contains_key(service)) {
        super::former_homes::forget(&mut deployment, service);
    }
    tx.state.put(deployment);
    tx.mark_changed(name);
    Ok(())
}
