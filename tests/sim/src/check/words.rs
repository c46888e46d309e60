//! Invariants 290 to 294: "drained", "stopped", "deleted", "active" and the end of a command's wait
//! agree with the work that really goes on.
//!
//! A process that contradicts one of the first three is a violation at once. Only a host that was
//! down or lacked its engine is excused for a while, because the state gives up its instances. An
//! agent learns of the end of its operation from the state, and "active" follows the engines, so
//! those get a delay.

use super::explanations::{self, DELAY_MAX, Doubts};
use crate::activity::{self, Activity, Performer};
use crate::engine::Mode;
use crate::event::HostId;
use crate::host::{Host, Membership};
use crate::queue::{Micros, SECOND};
use crate::world::World;
use jaco_model::entity::{Deployment, NodeStatus};
use jaco_model::spec::{RestartCondition, ServiceSpec};
use jaco_model::work::{Disruption, WorkKind};
use jaco_model::{DeploymentName, ServiceName};
use jaco_reports::{Goal, is_deleted, is_drained};
use jaco_state::{DeploymentStatus, State, deployment_status, wanted_count};
use jaco_views::WaitFor;
use std::collections::{BTreeMap, BTreeSet};

/// The time within which an agent follows the end of its operation.
const AGENT_DELAY_MAX: Micros = 10 * SECOND;

/// The facts that the checks keep between two ticks.
#[derive(Debug, Default)]
pub(crate) struct Words {
    /// The hosts that may have containers which the state has given up, and until when.
    excused_until: BTreeMap<HostId, Micros>,
    /// The deployments whose latest deletion was to remove their volumes.
    without_volumes: BTreeSet<DeploymentName>,
    agents: Doubts,
    active: Doubts,
}

pub(crate) fn check_words(world: &mut World) {
    // Two lineages have different words for the same containers.
    if world.rescue.is_some() {
        return;
    }
    excuse_hosts(world);
    note_deletions(world);
    let activities = activity::activities(world);
    let mut about_agents = Vec::new();
    let mut violation = world.hosts.iter().find_map(|host| left_by_deletion(world, host));
    for activity in activities.iter().filter(|activity| !is_excused(world, activity.host)) {
        let contradiction = contradiction(world, activity);
        if matches!(activity.performer, Performer::Agent { .. } | Performer::StandbyAgent { .. }) {
            about_agents.extend(contradiction);
        } else {
            violation = violation.or(contradiction);
        }
    }
    world.require(violation.map_or(Ok(()), Err));
    if world.words.active.is_due(world.now) {
        check_delayed(world, about_agents, &activities);
    }
}

fn check_delayed(world: &mut World, mut about_agents: Vec<String>, activities: &[Activity]) {
    let mut about_active = Vec::new();
    if explanations::can_report(world) {
        let state = &world.ledger.newest;
        let deployments = state.deployments.values();
        about_active.extend(deployments.filter_map(|one| missing_replica(state, one, activities)));
    } else {
        about_agents.clear();
    }
    let agents = world.words.agents.update(world.now, about_agents, AGENT_DELAY_MAX);
    let active = world.words.active.update(world.now, about_active, DELAY_MAX);
    world.require(agents.and(active));
}

fn excuse_hosts(world: &mut World) {
    let can_report = explanations::can_report(world);
    let needs_excuse = |host: &&Host| {
        let node = host.node.as_ref().and_then(|node| world.ledger.newest.nodes.get(node));
        node.is_none_or(|node| node.status == NodeStatus::Down || node.lacks_engine())
            || host.membership != Membership::Member
            || host.engine.mode != Mode::Up
            || (is_excused(world, host.id) && !can_report)
    };
    let hosts: Vec<HostId> = world.hosts.iter().filter(needs_excuse).map(|host| host.id).collect();
    let until = world.now + DELAY_MAX;
    world.words.excused_until.extend(hosts.into_iter().map(|host| (host, until)));
}

fn is_excused(world: &World, host: HostId) -> bool {
    world.words.excused_until.get(&host).is_some_and(|until| *until > world.now)
}

fn note_deletions(world: &mut World) {
    for deployment in world.ledger.newest.deployments.values() {
        if deployment.deleting == Some(true) {
            world.words.without_volumes.insert(deployment.name.clone());
        } else {
            world.words.without_volumes.remove(&deployment.name);
        }
    }
}

/// Returns the statement of the product that an activity contradicts.
fn contradiction(world: &World, activity: &Activity) -> Option<String> {
    let state = &*world.ledger.newest;
    let node = state.nodes.get(world.host(activity.host).node.as_ref()?)?;
    let statement = if is_drained(state, node) && activity.kind != WorkKind::Standby {
        Some("invariant 290: its node is drained")
    } else if let Some(deployment) = state.deployments.get(&activity.deployment) {
        let is_ended_by_stop = activity.kind.outcome(Disruption::Stop).interrupts();
        if is_ended_by_stop { said_stopped(state, deployment, &activity.service) } else { None }
    } else {
        said_deleted(state, &activity.deployment)
    };
    statement.map(|statement| format!("{statement}, but {activity} goes on"))
}

/// Returns the violation if a host has a container or a volume that a deletion has removed. A
/// container that never ran may be the late result of a daemon that has ended.
fn left_by_deletion(world: &World, host: &Host) -> Option<String> {
    if is_excused(world, host.id) {
        return None;
    }
    let state = &*world.ledger.newest;
    let containers = host.engine.origins().filter(|(facts, _)| !facts.never_started);
    let containers = containers.map(|(facts, origin)| (&origin.spec.name, &facts.id));
    let volumes = world.words.without_volumes.iter().flat_map(|name| {
        let prefix = format!("jaco_{name}_");
        let own = host.engine.volume_names().filter(move |volume| volume.starts_with(&prefix));
        own.map(move |volume| (name, volume))
    });
    containers.chain(volumes).find_map(|(name, left)| {
        let statement = said_deleted(state, name)?;
        Some(format!("{statement}, but {} has {left} of {name}", host.id))
    })
}

fn said_stopped(
    state: &State,
    deployment: &Deployment,
    service: &ServiceName,
) -> Option<&'static str> {
    if deployment.stopped.is_empty() {
        return None;
    }
    if deployment_status(state, deployment).status == DeploymentStatus::Stopped {
        return Some("invariant 291: its deployment is stopped");
    }
    let is_declared = |spec: &ServiceSpec| spec.name == *service;
    let waits = [None, Some(service)].map(|service| Goal {
        deployment: &deployment.name,
        service,
        condition: WaitFor::Stopped,
    });
    let has_ended =
        |goal: &Goal<'_>| goal.services(state).any(is_declared) && goal.is_reached(state);
    waits.iter().any(has_ended).then_some("invariant 294: the wait of `stop` has ended")
}

fn said_deleted(state: &State, name: &DeploymentName) -> Option<&'static str> {
    if is_deleted(state, name) {
        return Some("invariant 292: its deployment is deleted");
    }
    let goal = Goal { deployment: name, service: None, condition: WaitFor::Deleted };
    goal.is_reached(state).then_some("invariant 294: the wait of `delete` has ended")
}

/// Returns the statement that is wrong if a deployment lacks a replica with its current image.
fn missing_replica(
    state: &State,
    deployment: &Deployment,
    activities: &[Activity],
) -> Option<String> {
    let name = &deployment.name;
    let spec = &state.current(name)?.spec;
    let lacks_replica = |service: &&ServiceSpec| {
        let is_lasting =
            service.restart.condition == RestartCondition::Any && spec.job(service).is_none();
        let running = activities.iter().filter(|activity| is_replica(activity, name, service));
        is_lasting
            && !deployment.stopped.contains(&service.name)
            && running.count() < wanted_count(state, deployment, service) as usize
    };
    let service = &spec.services.values().find(lacks_replica)?.name;
    let goal = Goal { deployment: name, service: None, condition: WaitFor::Active };
    if deployment_status(state, deployment).status == DeploymentStatus::Active {
        return Some(format!("invariant 293: {name} is active, but {service} lacks a replica"));
    }
    goal.is_reached(state).then(|| {
        format!(
            "invariant 294: the wait of `apply` has ended, but {name}/{service} lacks a replica"
        )
    })
}

fn is_replica(activity: &Activity, deployment: &DeploymentName, service: &ServiceSpec) -> bool {
    let Performer::Container { image, .. } = &activity.performer else { return false };
    matches!(activity.kind, WorkKind::Replica | WorkKind::Singleton)
        && activity.deployment == *deployment
        && activity.service == service.name
        && *image == service.container.image
}
