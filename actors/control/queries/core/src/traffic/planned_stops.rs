//! Planned stops: the services that are away on purpose, and the routes that wait for them (ADR 0137).
//!
//! A service is *away* while it has no ready replica, and one of its slots is expected back:
//!
//! | the slot | is expected back |
//! |---|---|
//! | has never been ready, or its process has completed | no |
//! | is locked for a switch of its data | while that makes progress |
//! | was lost with a node whose standby takes over at once | yes |
//! | is empty | if it was stopped in order, and waits for no node |
//! | has a new instance without an error | yes |
//! | has a new instance with an error | if it was stopped in order, and a rollout may still go back |
//! | restarts its container | if it was stopped in order, and has had no error since |
//!
//! Nothing here reads a clock. Whoever acts on it also applies [`MAX_HOLD`].

use crate::routed_ports;
use jaco_model::database::Database;
use jaco_model::entity::{Desired, Instance, InstanceState, Replica, RolloutState, Transition};
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::{DeploymentSpec, PortMode, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, level};
use jaco_state::{DataGroup, RestoreLock, State, shown_state};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the services that are away, and for which requests to `service` are held.
pub fn awaited_services(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceName,
) -> BTreeSet<ServiceName> {
    let mut awaited = BTreeSet::new();
    if is_away(state, &spec.name, service) {
        awaited.insert(service.clone());
    }
    for used in spec.services_used_by(service) {
        if is_away(state, &spec.name, used) && !has_ready_peer(state, spec, used) {
            awaited.insert(used.clone());
        }
    }
    awaited
}

/// Returns the services whose visitors would notice a stop of `stopped` now.
pub fn affected_services(
    state: &State,
    spec: &DeploymentSpec,
    stopped: &ServiceName,
) -> BTreeSet<ServiceName> {
    let is_dispensable = has_ready_peer(state, spec, stopped);
    let needs_it = |service: &&ServiceSpec| {
        service.name == *stopped
            || (!is_dispensable && spec.services_used_by(&service.name).contains(stopped))
    };
    let visited = spec.services.values().filter(|service| has_visitors(spec, service));
    visited.filter(needs_it).map(|service| service.name.clone()).collect()
}

/// Returns the services to quiesce before a ready instance is stopped on purpose. There are none if
/// another replica serves, or if the service is not meant to come back.
pub fn services_to_quiesce(state: &State, instance: &Instance) -> BTreeSet<ServiceName> {
    let Instance { deployment, service, .. } = instance;
    let key = (deployment.clone(), service.clone());
    let is_substitute = |other: &Arc<Instance>| {
        other.id != instance.id
            && other.desired == Desired::Run
            && shown_state(state, other).is_ready()
    };
    match state.current(deployment) {
        Some(record)
            if state.feature_level() >= level::QUIESCED_STOPS
                && instance.run.is_none()
                && is_meant_to_serve(state, deployment, service)
                && !state.instances_of_service(&key).any(is_substitute) =>
        {
            affected_services(state, &record.spec, service)
        }
        Some(_) | None => BTreeSet::new(),
    }
}

/// Returns true for an instance that takes requests. A retired one does so until its node has quiesced
/// the proxies, if nothing else would serve.
pub fn takes_requests(state: &State, instance: &Instance) -> bool {
    instance.status.state.is_ready()
        && (instance.desired == Desired::Run || !services_to_quiesce(state, instance).is_empty())
}

/// Returns true for a database that is away, and whose clients should wait instead of being refused: one
/// refused login makes a pool such as PgBouncer fail all of its clients for a while. The member of a
/// cluster is left out, because it may need calls from its peers to become ready.
pub fn delays_connections(state: &State, deployment: &DeploymentName, name: &ServiceName) -> bool {
    let Some(record) = state.current(deployment) else { return false };
    let Some(service) = record.spec.services.get(name) else { return false };
    is_away(state, deployment, name)
        && Database::of_server(&service.container).is_some()
        && state.replicas_of(&(deployment.clone(), name.clone())).count() == 1
        && record.spec.peers_of(name).is_empty()
}

/// Returns true if a service has no ready replica, and one is expected back.
pub fn is_away(state: &State, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let key = (deployment.clone(), service.clone());
    !has_ready_replica(state, deployment, service)
        && is_meant_to_serve(state, deployment, service)
        && state.replicas_of(&key).any(|replica| is_expected_back(state, replica))
}

fn has_visitors(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let mut ports = service.ports.iter();
    !routed_ports(spec, &service.name).is_empty()
        || ports.any(|port| port.published.is_some() && port.mode == PortMode::Ingress)
}

fn has_ready_replica(state: &State, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let key = (deployment.clone(), service.clone());
    let mut instances = state.instances_of_service(&key);
    instances.any(|own| shown_state(state, own).is_ready() && takes_requests(state, own))
}

/// Returns true if another member of the service's cluster can stand in for it. A retired one does not
/// count, or two members that stop together would each rely on the other.
fn has_ready_peer(state: &State, spec: &DeploymentSpec, service: &ServiceName) -> bool {
    spec.peers_of(service).into_iter().any(|peer| {
        let key = (spec.name.clone(), peer.clone());
        let mut instances = state.instances_of_service(&key);
        instances.any(|own| own.desired == Desired::Run && shown_state(state, own).is_ready())
    })
}

fn is_meant_to_serve(state: &State, name: &DeploymentName, service: &ServiceName) -> bool {
    let Some((deployment, record)) = state.deployments.get(name).zip(state.current(name)) else {
        return false;
    };
    record.spec.services.get(service).is_some_and(|spec| {
        record.spec.job(spec).is_none()
            && !state.is_stopped(name, service)
            && state.wanted_replicas(deployment, spec) != Some(0)
    })
}

fn is_expected_back(state: &State, replica: &Replica) -> bool {
    let Some(departure) = Departure::last_of(state, replica) else { return false };
    if let Some(lock) = state.lock_on(&replica.id) {
        return lock.makes_progress();
    }
    let wanted = state.instances_of(&replica.id).filter(|own| own.desired == Desired::Run).last();
    let Some(next) = wanted else {
        return departure.is_orderly && replica.waiting.as_ref().is_none_or(is_short_wait);
    };
    match shown_state(state, next) {
        InstanceState::Lost => awaits_takeover(state, next),
        InstanceState::Pending | InstanceState::Pulling | InstanceState::Starting => {
            let is_new = next.id != departure.instance.id;
            if next.status.fault.as_ref().is_none_or(is_short_wait) {
                is_new || departure.is_orderly
            } else {
                is_new && departure.is_orderly && is_rolling_out(state, replica)
            }
        }
        _ => false,
    }
}

/// Returns true for the reasons that a start passes through when all goes well.
fn is_short_wait(reason: &Fault) -> bool {
    let codes = [ErrorCode::DependsOnUnmet, ErrorCode::InUse, ErrorCode::QuorumLost];
    codes.contains(&reason.code) || RestoreLock::is_reason(reason) || reason.awaits_deploy_backup()
}

fn is_rolling_out(state: &State, replica: &Replica) -> bool {
    let rollout = state.rollouts.get(&(replica.deployment.clone(), replica.service.clone()));
    rollout.is_some_and(|rollout| {
        matches!(rollout.state, RolloutState::InProgress | RolloutState::Aborted)
    })
}

/// Returns true if the standby of a lost instance is being promoted, or will be within the hold.
fn awaits_takeover(state: &State, lost: &Instance) -> bool {
    let is_imminent = |group: &DataGroup| {
        let open = state.open_operation(&group.key);
        if open.is_some_and(|open| open.as_standby_promotion().is_some()) {
            return true;
        }
        let Some((lost, at)) = state.lost_primary(group).zip(state.auto_promotion_at(group)) else {
            return false;
        };
        state.auto_obstacle(group).is_none() && at.since(lost.since).std() < MAX_HOLD
    };
    let groups = state.standbys_of(&lost.deployment).filter_map(|own| state.group(&own.group));
    groups
        .filter(|group| state.group_instances(group).iter().any(|own| own.id == lost.id))
        .any(|group| is_imminent(&group))
}

/// The last time that a slot went out of service.
struct Departure<'a> {
    instance: &'a Instance,
    /// It was stopped on purpose, or lost with its node. It has not failed by itself.
    is_orderly: bool,
}

impl<'a> Departure<'a> {
    /// Returns `None` if the slot has never been ready, or if its process has completed.
    fn last_of(state: &'a State, replica: &'a Replica) -> Option<Departure<'a>> {
        let present = state.instances_of(&replica.id).map(AsRef::as_ref);
        let served = replica.past.iter().chain(present).filter(|own| own.status.was_ready());
        let instance = served.max_by_key(|own| own.id.generation)?;
        // The state still has the last report of an instance that is lost, or retired.
        let step = instance.status.history.iter().rfind(|step| step.from.is_ready());
        let is_orderly = match step.filter(|_| !instance.status.state.is_ready()) {
            None => true,
            Some(Transition { to: InstanceState::Completed, .. }) => return None,
            Some(Transition { to, fault, .. }) => {
                use InstanceState::{Draining, Lost, Stopped};
                fault.is_none() || matches!(to, Draining | Lost | Stopped)
            }
        };
        Some(Departure { instance, is_orderly })
    }
}
