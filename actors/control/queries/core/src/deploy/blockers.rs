//! Blockers: the obstacles that only a user can remove. No command waits for one.
//!
//! Each is a fault whose hint has the way on. The stored reason why a replica waits may be a pass
//! behind, so its cause is looked up again: a wait right after `jaco node uncordon` must go on.
//!
//! Tested by the scheduler's `42_blockers.txt`.

use jaco_model::entity::{Deployment, Desired, Instance, Node, RolloutState, Run};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, prose};
use jaco_state::{DataGroup, State, assess, assess_instance, stopped_fault};
use std::collections::BTreeSet;

/// The reasons for rejecting a node that `jaco node uncordon` removes.
const CLOSED: [&str; 2] = ["cordoned", "draining"];

/// The reasons for rejecting a node that follow from the files, or from the place of the data.
const UNSUITABLE: [&str; 4] = ["not_in_hosts", "platform", "constraint", "volume_elsewhere"];

/// Fails if a move would wait for a rollout that cannot go on.
pub fn check_move_unblocked(state: &State, group: &DataGroup) -> Result<(), Fault> {
    let mut outdated = state.outdated_group_instances(group).into_iter();
    let blocker = outdated.find_map(|instance| {
        rollout_blocker(state, instance).or_else(|| earlier_rollout_blocker(state, instance))
    });
    let Some(blocker) = blocker else { return Ok(()) };
    let message = format!("{} cannot move while {}", group.key, blocker.message);
    Err(Fault { code: ErrorCode::Conflict, message, details: blocker.details })
}

/// Returns the reason why no rollout replaces an instance. The message follows a "while".
pub(crate) fn rollout_blocker(state: &State, instance: &Instance) -> Option<Fault> {
    let Instance { deployment, service, .. } = instance;
    let replica = state.replicas.get(&instance.id.replica)?;
    if has_sound_successor(state, instance) {
        return None;
    }
    if let Some(paused) = paused_rollout(state, deployment, service) {
        return Some(paused);
    }
    if has_failed_successor(state, instance) {
        let message = format!("the replacement of {} has failed", replica.id);
        let hint =
            format!("correct the cause and apply again, or run `jaco restart {}`", replica.id);
        return Some(Fault::new(ErrorCode::RolloutFailed, message).with("hint", hint));
    }
    let assessed = assess(state, replica);
    let obstacle = assessed.replacement.as_ref()?.obstacle()?;
    if let Some(stopped) = obstacle.stopped_service() {
        return dependency_blocker(state, deployment, stopped);
    }
    dependency_blocker(state, deployment, obstacle.dependency()?)
}

/// Returns a paused rollout that comes before that of an instance's service, which until then has no
/// reason of its own for waiting. It does not block a drain, which replaces replicas out of turn.
fn earlier_rollout_blocker(state: &State, instance: &Instance) -> Option<Fault> {
    let name = &instance.deployment;
    let (deployment, record) = state.deployments.get(name).zip(state.current(name))?;
    let is_open = |service: &&ServiceName| {
        let rollout = state.rollouts.get(&(name.clone(), (*service).clone()));
        rollout.is_some_and(|rollout| rollout.state != RolloutState::Completed)
    };
    let mut seen = BTreeSet::new();
    let mut waiting = vec![&instance.service];
    while let Some(service) = waiting.pop() {
        let Some(spec) = record.spec.services.get(service) else { continue };
        for earlier in rolled_out_before(deployment, &record.spec, spec).filter(is_open) {
            if let Some(paused) = paused_rollout(state, name, earlier) {
                return Some(paused);
            }
            if seen.insert(earlier) {
                waiting.push(earlier);
            }
        }
    }
    None
}

/// Returns the prerequisites of a service whose rollouts must complete before its own begins. A
/// stopped one makes no progress, so its condition decides instead.
pub fn rolled_out_before<'a>(
    deployment: &'a Deployment,
    revision: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a ServiceName> {
    let is_optional = |name: &ServiceName| {
        service.depends_on.iter().any(|needed| needed.service == *name && !needed.required)
    };
    service.prerequisites().filter(move |name| {
        revision.services.contains_key(*name)
            && !is_optional(name)
            && !deployment.stopped.contains(*name)
    })
}

/// Returns the reason why a run that waits for its start cannot start.
pub fn run_blocker(state: &State, run: &Run) -> Option<Fault> {
    if run.state.has_ended() || run.instance.is_some() {
        return None;
    }
    let waiting = run.fault.as_ref()?;
    match waiting.dependency() {
        Some(awaited) => dependency_blocker(state, &run.deployment, awaited),
        None => placement_blocker(state, &run.deployment, waiting),
    }
}

/// Returns the reason why an `awaited` service does not become ready.
fn dependency_blocker(state: &State, name: &DeploymentName, awaited: &str) -> Option<Fault> {
    let awaited = ServiceName::new(awaited);
    if state.is_stopped(name, &awaited) {
        return Some(stopped_fault(name, Some(&awaited)));
    }
    let earlier = state.current(name)?.spec.prerequisites_of(&awaited);
    let mut chain = std::iter::once(&awaited).chain(earlier);
    chain.find_map(|service| paused_rollout(state, name, service))
}

fn paused_rollout(state: &State, name: &DeploymentName, service: &ServiceName) -> Option<Fault> {
    let rollout = state.rollouts.get(&(name.clone(), service.clone()))?;
    let is_current = rollout.to == state.deployments.get(name)?.revision;
    if rollout.state != RolloutState::Paused || !is_current || state.is_stopped(name, service) {
        return None;
    }
    let message = format!("the rollout of {name}/{service} is paused");
    let fault = Fault::new(ErrorCode::RolloutFailed, message).with_service(service);
    Some(fault.with("hint", state.ways_after_paused_rollout(name)))
}

/// A successor that was placed before a pause still takes over.
fn has_sound_successor(state: &State, instance: &Instance) -> bool {
    state.instances_of(&instance.id.replica).any(|other| {
        other.id > instance.id
            && other.desired == Desired::Run
            && assess_instance(state, other).1.obstacle().is_none()
    })
}

/// Returns true if a rollout has tolerated the failure of an instance's successor, and has ended.
fn has_failed_successor(state: &State, instance: &Instance) -> bool {
    let key = (instance.deployment.clone(), instance.service.clone());
    let revision = state.deployments.get(&instance.deployment).map(|own| own.revision);
    let has_ended = state.rollouts.get(&key).is_some_and(|rollout| {
        rollout.state == RolloutState::Completed
            && rollout.failures > 0
            && Some(rollout.to) == revision
    });
    let replica = state.replicas.get(&instance.id.replica);
    has_ended && replica.is_some_and(|replica| replica.generation > instance.id.generation)
}

/// Returns the reason why a replica `waiting` for a node has none, with its hint, if that is a pause
/// of the cluster, or if only cordoned or drained nodes could take it.
pub fn placement_blocker(state: &State, name: &DeploymentName, waiting: &Fault) -> Option<Fault> {
    if waiting.is_during_pause() {
        return state
            .is_paused()
            .then(|| waiting.clone().with("hint", "run `jaco cluster resume`"));
    }
    // A move or restore may bring the data to another node, and keeps a replica on a closed one.
    if state.open_operations().any(|open| open.group.deployment == *name) {
        return None;
    }
    let hint = match closed_hosts(state, waiting)?.as_slice() {
        [] => return None,
        [host] => format!("run `jaco node uncordon {host}`"),
        hosts => format!("open one of {} with `jaco node uncordon NODE`", prose::list(hosts)),
    };
    Some(waiting.clone().with("hint", hint))
}

/// Returns the cordoned or drained nodes that could take a replica, unless another may come to fit.
fn closed_hosts<'a>(state: &State, waiting: &'a Fault) -> Option<Vec<&'a str>> {
    let is_closed = |host: &str| {
        let is_it = |node: &Node| node.name.as_str() == host && state.can_act(&node.id);
        state.nodes.values().any(|node| is_it(node) && !node.schedulable)
    };
    match (waiting.code, waiting.host()) {
        (ErrorCode::VolumeWaiting, Some(host)) => return is_closed(host).then(|| vec![host]),
        (ErrorCode::VolumeWaiting | ErrorCode::Unschedulable, None) => {}
        (ErrorCode::CannotSatisfyHostPlacement, None) => {}
        _ => return None,
    }
    let mut hosts = Vec::new();
    for node in state.nodes.values() {
        let (host, reason) =
            waiting.node_reasons().find(|(host, _)| *host == node.name.as_str())?;
        let code = reason.split_once(':').map_or(reason.as_str(), |(code, _)| code);
        if CLOSED.contains(&code) && is_closed(host) {
            hosts.push(host.as_str());
        } else if !UNSUITABLE.contains(&code) {
            return None;
        }
    }
    Some(hosts)
}
