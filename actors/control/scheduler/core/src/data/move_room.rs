//! The room of a moving group: the check that its services fit on the new node, and the reservations
//! that keep other replicas from taking it.
//!
//! | while a move | its replicas have room on |
//! |---|---|
//! | is open | the new node, and once they have stopped also the old one |
//! | has ended, and they have yet to start | the node that has their data |
//!
//! A group whose node is lost has room on the node of its standby in the same way, if it fits there.
//!
//! Tested by `tests/testdata/85_move_refusals.txt` and `86_move_failures.txt`.

use crate::cluster::node_status::SilentNodes;
use crate::pass::snapshot::Snapshot;
use crate::placement::allocations::{Allocations, Claims};
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter::{self, CONSTRAINT, CORDONED, DRAINING, NOT_IN_HOSTS, Reason};
use crate::placement::requirements::{ReplicaDemand, Resources};
use jaco_model::command::NewMove;
use jaco_model::entity::{DataOperation, DataPhase, Desired, Node, Replica};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ReplicaId};
use jaco_state::{DataGroup, Obstacle, State};
use std::collections::BTreeSet;

const ALLOW_BOTH_NODES: &str = "allow both nodes in the service's placement, apply, and then move";

/// Checks that a node passes every placement filter for all services of a group. The open moves count
/// as if they had arrived, and so do the `planned` ones of other groups.
///
/// # Errors
///
/// Returns `unschedulable`, with the first filter that rejects the node in the detail `reason`, or
/// if the services could not start again on their old node.
pub fn check_move(
    state: &State,
    group: &DataGroup,
    node: &Node,
    planned: &[NewMove],
) -> Result<(), Fault> {
    let mut allocations = Allocations::default();
    allocations.update(state);
    let silent = SilentNodes::default();
    let mut cluster = ClusterCapacity::of(state, &allocations, &silent, state.cluster_time());
    for other in planned.iter().filter(|other| other.group != group.key) {
        if let Some(moved) = state.group(&other.group) {
            reserve_group(state, &mut cluster, &moved, &other.node);
        }
    }
    check(state, &mut cluster, group, node)
}

/// Repeats [`check_move`] before the services of a move stop.
pub(crate) fn check_again(snapshot: Snapshot<'_>, operation: &DataOperation) -> Result<(), Fault> {
    let state = snapshot.state;
    // The state machine ends a move that has lost either.
    let (Some(group), Some(node)) =
        (state.group(&operation.group), state.nodes.get(&operation.node))
    else {
        return Ok(());
    };
    check(state, &mut ClusterCapacity::build(snapshot), &group, node)
}

fn check(
    state: &State,
    cluster: &mut ClusterCapacity<'_>,
    group: &DataGroup,
    node: &Node,
) -> Result<(), Fault> {
    let rejection = filter::check_available(state, node)
        .or_else(|| rejection_of_group(state, cluster, group, node));
    if let Some(reason) = rejection {
        return Err(unschedulable(group, node, &reason));
    }
    check_way_back(state, group)
}

/// Runs filters 3 to 11 for all services of a group. Their reservations in `cluster` go to the node.
pub(crate) fn rejection_of_group(
    state: &State,
    cluster: &mut ClusterCapacity<'_>,
    group: &DataGroup,
    node: &Node,
) -> Option<Reason> {
    rejection_by_spec(state, group, node)
        .or_else(|| rejection_by_room(state, cluster, group, node))
        .or_else(|| filter::check_fitness(state, node))
}

/// Rejects the move of a replica that runs where its placement no longer allows it. It could not
/// start there again if the move failed after its stop.
fn check_way_back(state: &State, group: &DataGroup) -> Result<(), Fault> {
    let Some(source) = group.node.as_ref().and_then(|id| state.nodes.get(id)) else {
        return Ok(());
    };
    for (service, id) in state.restarting_slots(group) {
        let is_running = state.instances_of(&id).any(|instance| instance.desired == Desired::Run);
        if is_running && !service.placement.admits(source) {
            let message = format!(
                "{} cannot move: the placement of {} excludes {}, where it must start again if \
                 the move fails",
                group.key, service.name, source.name
            );
            let fault = Fault::new(ErrorCode::Unschedulable, message).with_host(&source.name);
            return Err(fault.with("reason", CONSTRAINT).with("hint", ALLOW_BOTH_NODES));
        }
    }
    Ok(())
}

/// Runs filters 3 to 6, without the constraints that the switch lifts.
pub(crate) fn rejection_by_spec(state: &State, group: &DataGroup, node: &Node) -> Option<Reason> {
    let arriving = Vec::from_iter(group.parts.iter().map(|(_, source)| source));
    let obstacles = state.switch_obstacles(group, &arriving, node);
    let tie = state.reason_to_stay(group, &arriving);
    let reason = |obstacle| reason_for(obstacle, tie.as_deref());
    obstacles.into_iter().find_map(reason).or_else(|| {
        let services = state.moving_services(group).into_iter();
        let mut demands =
            services.filter_map(|service| demand_of(state, &group.key.deployment, service));
        demands.find_map(|demand| filter::check_volume_drivers(node, &demand.volume_drivers()))
    })
}

/// Returns `None` for an obstacle that a filter of the node finds. `tie` is the reason why the
/// group's pins cannot follow.
fn reason_for(obstacle: Obstacle, tie: Option<&str>) -> Option<Reason> {
    match obstacle {
        Obstacle::Placement(service, Some(constraint)) => {
            Some(Reason::with(CONSTRAINT, format!("{service} wants {constraint}")))
        }
        Obstacle::Placement(service, None) => {
            Some(Reason::with(NOT_IN_HOSTS, format!("{service} does not list it")))
        }
        Obstacle::OtherData(service) => Some(Reason::with(
            "volume_elsewhere",
            tie.map_or_else(|| format!("{service} needs other files of its node"), str::to_owned),
        )),
        Obstacle::Platform(wanted) => Some(Reason::with("platform", format!("wants {wanted}"))),
        Obstacle::NotReady(_)
        | Obstacle::Cordoned
        | Obstacle::OtherHost
        | Obstacle::Defect(_)
        | Obstacle::Condition(_) => None,
    }
}

/// Runs filters 7 to 10 for one replica after another, each with the room of those before it taken.
fn rejection_by_room(
    state: &State,
    cluster: &mut ClusterCapacity<'_>,
    group: &DataGroup,
    node: &Node,
) -> Option<Reason> {
    let index = cluster.index_of(&node.id)?;
    let name = &group.key.deployment;
    let slots = state.restarting_slots(group);
    for (_, id) in &slots {
        cluster.release(id);
    }
    for (service, id) in &slots {
        let claims = Claims::of(&demand_of(state, name, service)?);
        let candidate = &cluster.nodes()[index];
        let rejection =
            filter::check_resources(candidate, &claims.resources, &Resources::default())
                .or_else(|| filter::check_ports(candidate, &claims.ports, None))
                .or_else(|| check_max_per_node(state, cluster, name, service, index))
                .or_else(|| {
                    let mut demand = cluster.demand(&claims.scopes);
                    cluster.addresses.rejection(&mut demand, index, &candidate.allocated, None)
                });
        if rejection.is_some() {
            return rejection;
        }
        cluster.reserve(index, claims, id);
    }
    None
}

fn check_max_per_node(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    name: &DeploymentName,
    service: &ServiceSpec,
    node: NodeIndex,
) -> Option<Reason> {
    let limit = service.placement.max_per_node.filter(|limit| *limit > 0)?;
    let id = &cluster.nodes()[node].node.id;
    let is_there = |replica: &ReplicaId| {
        let mut instances = state.instances_of(replica);
        cluster.is_reserved(replica, node)
            || instances.any(|instance| instance.desired == Desired::Run && instance.node == *id)
    };
    let key = (name.clone(), service.name.clone());
    let n_there = state.replicas_of(&key).filter(|replica| is_there(&replica.id)).count();
    if n_there < limit as usize {
        return None;
    }
    Some(Reason::with("max_replicas_per_node", limit.to_string()))
}

fn unschedulable(group: &DataGroup, node: &Node, reason: &Reason) -> Fault {
    let host = &node.name;
    let cause = match reason.code {
        CORDONED => "it is cordoned".to_owned(),
        DRAINING => "a drain has closed it to new replicas".to_owned(),
        _ => reason.text(),
    };
    let message = format!("{} cannot move to {host}: {cause}", group.key);
    let hint = match reason.code {
        CONSTRAINT | NOT_IN_HOSTS => ALLOW_BOTH_NODES.to_owned(),
        CORDONED | DRAINING => {
            format!("run `jaco node uncordon {host}`, or choose another node with --to")
        }
        _ => format!("choose another node with --to, or see `jaco why node {host}`"),
    };
    let fault = Fault::new(ErrorCode::Unschedulable, message).with_host(host);
    fault.with("reason", reason.code).with("hint", hint)
}

/// Reserves the room of all moves and promotions, as in the table above.
pub(crate) fn reserve_all(state: &State, cluster: &mut ClusterCapacity<'_>) {
    let mut with_switches = BTreeSet::new();
    for operation in state.data_operations.values() {
        if operation.phase >= DataPhase::Switched {
            if operation.as_move().is_some() || operation.takes_standby() {
                with_switches.insert(&operation.group.deployment);
            }
            continue;
        }
        let Some(work) = operation.as_move() else { continue };
        let Some(group) = state.group(&operation.group) else { continue };
        reserve_group(state, cluster, &group, &operation.node);
        if operation.phase >= DataPhase::Stopping {
            for (service, id) in state.restarting_slots(&group) {
                if state.instances_of(&id).next().is_none() {
                    reserve(state, cluster, (&group.key.deployment, service), &id, &work.source);
                }
            }
        }
    }
    for name in with_switches {
        reserve_for_start(state, cluster, name);
    }
    reserve_for_promotions(state, cluster);
}

/// The claim of a group with a lost primary to the room on its standby's node, strongest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    BeingPromoted,
    AwaitsAuto,
    AwaitsUser,
}

/// Reserves the room of the groups whose primary is lost. One that does not fit gets none, because
/// two groups would else keep each other from a node that has room for one.
fn reserve_for_promotions(state: &State, cluster: &mut ClusterCapacity<'_>) {
    let mut lost = Vec::new();
    for (standby, place) in state.placed_standbys() {
        let is_lost = !state.can_act(&place.source) || standby.halted_since.is_some();
        let is_moving = state
            .open_operation(&standby.group)
            .is_some_and(|open| open.as_move().is_some() && open.node == place.node);
        if is_lost
            && !is_moving
            && place.phase.is_whole()
            && let Some(group) = state.group(&standby.group)
            && let Some(node) = state.nodes.get(&place.node)
        {
            lost.push((precedence_of(state, &group), group, node));
        }
    }
    lost.sort_by_key(|(precedence, ..)| *precedence);
    for (precedence, group, node) in lost {
        if precedence == Precedence::BeingPromoted {
            reserve_group(state, cluster, &group, &node.id);
        } else if rejection_by_room(state, cluster, &group, node).is_some() {
            for (_, id) in state.restarting_slots(&group) {
                cluster.release(&id);
            }
        }
    }
}

fn precedence_of(state: &State, group: &DataGroup) -> Precedence {
    if state.open_operation(&group.key).is_some_and(DataOperation::takes_standby) {
        Precedence::BeingPromoted
    } else if state.auto_promotion_at(group).is_some() {
        Precedence::AwaitsAuto
    } else {
        Precedence::AwaitsUser
    }
}

/// Reserves the room of the replicas that have yet to start after a move.
fn reserve_for_start(state: &State, cluster: &mut ClusterCapacity<'_>, name: &DeploymentName) {
    let Some(record) = state.current(name) else { return };
    let awaits_start = |replica: &Replica| {
        state.is_meant_to_serve(replica)
            && state.instances_of(&replica.id).next().is_none()
            && state.source_of_move(&replica.id).is_none()
    };
    for service in record.spec.services.values() {
        let key = (name.clone(), service.name.clone());
        for replica in state.replicas_of(&key) {
            if let Some(node) = &replica.restored_on
                && awaits_start(replica)
            {
                reserve(state, cluster, (name, service), &replica.id, node);
            }
        }
    }
}

fn reserve_group(
    state: &State,
    cluster: &mut ClusterCapacity<'_>,
    group: &DataGroup,
    node: &NodeId,
) {
    for (service, id) in state.restarting_slots(group) {
        reserve(state, cluster, (&group.key.deployment, service), &id, node);
    }
}

fn reserve(
    state: &State,
    cluster: &mut ClusterCapacity<'_>,
    (name, service): (&DeploymentName, &ServiceSpec),
    replica: &ReplicaId,
    node: &NodeId,
) {
    if let Some(index) = cluster.index_of(node)
        && let Some(demand) = demand_of(state, name, service)
    {
        cluster.reserve(index, Claims::of(&demand), replica);
    }
}

fn demand_of<'a>(
    state: &'a State,
    name: &DeploymentName,
    spec: &'a ServiceSpec,
) -> Option<ReplicaDemand<'a>> {
    let deployment = state.deployments.get(name)?;
    Some(ReplicaDemand { deployment, deployment_spec: &state.current(name)?.spec, spec })
}
