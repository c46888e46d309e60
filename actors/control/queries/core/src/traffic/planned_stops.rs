//! Planned stops: the services that are away on purpose, and the routes that wait for them (ADR 0137).
//!
//! A service is *away* while it has no ready replica, and one of its slots is expected back:
//!
//! | the slot | is expected back |
//! |---|---|
//! | has never been ready, or its process has completed | no |
//! | is locked for a switch of its data | while that makes progress |
//! | was lost with a node whose standby takes over at once | unless that reports old files of other writers |
//! | is empty | if it was stopped in order, and waits for no node |
//! | has a new instance without an error | yes |
//! | has a new instance with an error | if it was stopped in order, and a rollout may still go back |
//! | restarts its container | if it was stopped in order, and has had no error since |
//!
//! Nothing here reads a clock. Whoever acts on it also applies [`MAX_HOLD`].
//!
//! Tested with the scheduler, in its `planned_stops.rs`.

use crate::routed_ports;
use jaco_model::database::Database;
use jaco_model::entity::{
    Desired, Instance, InstanceState, InstanceStatus, Replica, RolloutState, Transition,
};
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortMode, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ReplicaId, ServiceName, level};
use jaco_state::{DataGroup, RestoreLock, State, shown_state};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which a stop holds new requests and waits for the running ones.
pub const HOLDING_MAX: Duration = Duration::from_secs(5);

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
    services_that_need(state, spec, stopped).cloned().collect()
}

/// Returns the services to quiesce before a ready instance is stopped on purpose. There are none if
/// another replica serves, or if the service is not meant to come back.
pub fn services_to_quiesce(state: &State, instance: &Instance) -> BTreeSet<ServiceName> {
    match state.current(&instance.deployment) {
        Some(record) if is_indispensable(state, instance) => {
            affected_services(state, &record.spec, &instance.service)
        }
        Some(_) | None => BTreeSet::new(),
    }
}

/// Returns true for an instance that takes requests. A retired one does so until its node has quiesced
/// the proxies, if nothing else would serve and that node is not down. A node that is down never
/// quiesces, and its replica may have a successor with newer data.
pub fn takes_requests(state: &State, instance: &Instance) -> bool {
    match instance.desired {
        Desired::Run => instance.status.state.is_ready(),
        Desired::Stop => shown_state(state, instance).is_ready() && needs_quiesce(state, instance),
    }
}

/// Returns the instance of a slot that is retired or due to restart in place, and still serves because
/// its stop waits for running requests.
pub fn instance_awaiting_requests<'a>(
    state: &'a State,
    replica: &ReplicaId,
) -> Option<&'a Instance> {
    state.instances_of(replica).map(Arc::as_ref).find(|own| {
        let is_due = own.desired == Desired::Stop || own.status.in_place_done < own.in_place;
        is_due && shown_state(state, own).is_ready() && needs_quiesce(state, own)
    })
}

/// Returns true for a database that is away, and whose clients should wait instead of being refused: one
/// refused login makes a pool such as PgBouncer fail all of its clients for a while. The member of a
/// cluster is left out, because it may need calls from its peers to become ready. So is a database
/// whose name does not resolve to a slot address of its own.
pub fn delays_connections(state: &State, deployment: &DeploymentName, name: &ServiceName) -> bool {
    let Some(record) = state.current(deployment) else { return false };
    let Some(service) = record.spec.services.get(name) else { return false };
    is_away(state, deployment, name)
        && Database::of_server(&service.container).is_some()
        && service.container.network_mode == NetworkMode::Networks
        && !record.spec.manages_routes(service)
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

/// Returns true if there are [`services_to_quiesce`]. It stops at the first, because each routed service
/// asks this about all that it uses, and whole sets would make that quadratic.
fn needs_quiesce(state: &State, instance: &Instance) -> bool {
    let Some(record) = state.current(&instance.deployment) else { return false };
    is_indispensable(state, instance)
        && services_that_need(state, &record.spec, &instance.service).next().is_some()
}

/// Returns true if an instance's service is meant to serve, and no other replica can stand in for it.
fn is_indispensable(state: &State, instance: &Instance) -> bool {
    let Instance { deployment, service, .. } = instance;
    let key = (deployment.clone(), service.clone());
    let is_substitute = |other: &Arc<Instance>| {
        other.id != instance.id
            && other.desired == Desired::Run
            // Two replicas that restart together would each rely on the other.
            && other.status.in_place_done >= other.in_place
            && shown_state(state, other).is_ready()
    };
    state.feature_level() >= level::QUIESCED_STOPS
        && instance.run.is_none()
        && is_meant_to_serve(state, deployment, service)
        && !state.instances_of_service(&key).any(is_substitute)
}

/// Returns the services with visitors that need `stopped`.
fn services_that_need<'a>(
    state: &State,
    spec: &'a DeploymentSpec,
    stopped: &'a ServiceName,
) -> impl Iterator<Item = &'a ServiceName> {
    let is_dispensable = has_ready_peer(state, spec, stopped);
    let needs_it = move |service: &&ServiceSpec| {
        service.name == *stopped
            || (!is_dispensable && spec.services_used_by(&service.name).contains(stopped))
    };
    let visited = spec.services.values().filter(move |service| has_visitors(spec, service));
    visited.filter(needs_it).map(|service| &service.name)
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
    spec.peers_of(service).iter().any(|peer| {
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
        deployment.deleting.is_none()
            && record.spec.job(spec).is_none()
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
    // The node need not be down for that: it may have reported that the group has halted.
    if awaits_takeover(state, next) {
        return true;
    }
    let is_new = next.id != departure.instance.id;
    let may_go_back = is_new && departure.is_orderly && is_rolling_out(state, replica);
    match shown_state(state, next) {
        InstanceState::Pending | InstanceState::Pulling | InstanceState::Starting
            if !has_failed_to_start(&next.status) =>
        {
            is_new || departure.is_orderly
        }
        InstanceState::Pending
        | InstanceState::Pulling
        | InstanceState::Starting
        | InstanceState::Degraded
        | InstanceState::Failed => may_go_back,
        InstanceState::Running
        | InstanceState::Updating
        | InstanceState::Draining
        | InstanceState::Completed
        | InstanceState::Lost
        | InstanceState::Stopped => false,
    }
}

/// Returns true for the reasons that an empty slot passes through when all goes well. That of a lock
/// outlasts the lock until the scheduler's next pass.
fn is_short_wait(reason: &Fault) -> bool {
    matches!(reason.code, ErrorCode::DependsOnUnmet | ErrorCode::InUse)
        || RestoreLock::is_reason(reason)
        || reason.awaits_deploy_backup()
}

/// Returns true if an instance has an error, or its process has ended with one since it was last ready.
/// The history counts, because a failing check of the next attempt replaces the fault of an exit.
fn has_failed_to_start(status: &InstanceStatus) -> bool {
    let steps = status.history.iter().rev().take_while(|step| !step.to.is_ready());
    let exits = steps.filter(|step| step.from.has_process() && !step.to.has_process());
    let mut faults = exits.filter_map(|step| step.fault.as_ref()).chain(&status.fault);
    faults.any(|fault| !is_part_of_start(fault))
}

/// Returns true for the faults that a node may report during a start that succeeds.
fn is_part_of_start(fault: &Fault) -> bool {
    let codes = [
        // The owner of a namespace has not started yet.
        ErrorCode::DependsOnUnmet,
        // The old container still has the data.
        ErrorCode::InUse,
        ErrorCode::IsolationUnavailable,
        // The node has not taken up the lease yet.
        ErrorCode::QuorumLost,
        // The checks of a slow process fail, within its `start_limit`.
        ErrorCode::Unhealthy,
        // A switch has not been carried out on this node yet, or new code waits for a backup.
        ErrorCode::VolumeWaiting,
    ];
    codes.contains(&fault.code)
}

fn is_rolling_out(state: &State, replica: &Replica) -> bool {
    let rollout = state.rollouts.get(&(replica.deployment.clone(), replica.service.clone()));
    rollout.is_some_and(|rollout| {
        matches!(rollout.state, RolloutState::InProgress | RolloutState::Aborted)
    })
}

/// Returns true if the standby of an instance's data is being promoted, or will be within the hold.
fn awaits_takeover(state: &State, instance: &Instance) -> bool {
    let is_imminent = |group: &DataGroup| {
        let open = state.open_operation(&group.key);
        if open.is_some_and(|open| open.as_standby_promotion().is_some()) {
            return true;
        }
        let Some(lost) = state.lost_primary(group) else { return false };
        let end_of_hold = lost.since.after(MAX_HOLD.into());
        state.auto_obstacle(group).is_none()
            && state.earliest_auto_promotion_at(group).is_some_and(|at| at < end_of_hold)
    };
    let standbys = state.standbys_of(&instance.deployment);
    let mut groups = standbys.filter_map(|standby| state.group(&standby.group));
    groups.any(|group| {
        is_imminent(&group) && state.group_instances(&group).iter().any(|own| own.id == instance.id)
    })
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
        let present = state.instances_of(&replica.id).map(Arc::as_ref);
        let served = replica.past.iter().chain(present).filter(|own| {
            own.status.state.is_ready() || last_change_of_readiness(&own.status).is_some()
        });
        let instance = served.max_by_key(|own| own.id.generation)?;
        let is_orderly = match last_change_of_readiness(&instance.status) {
            Some(Transition { to: InstanceState::Completed, .. }) => return None,
            Some(Transition { to, fault, .. }) => {
                // `Running` is the last step of an instance that is retired, or that a switch has
                // ended without its node.
                use InstanceState::{Draining, Lost, Running, Stopped};
                fault.is_none() || matches!(to, Draining | Lost | Running | Stopped)
            }
            None => true,
        };
        Some(Departure { instance, is_orderly })
    }
}

fn last_change_of_readiness(status: &InstanceStatus) -> Option<&Transition> {
    status.history.iter().rfind(|step| step.from.is_ready() || step.to.is_ready())
}
