//! Selects the node of a run, and the slot whose data it gets.
//!
//! A run is placed like a further instance of one of its service's slots, so it follows the same
//! constraints and data.

use crate::data::data_ties::lost_directory_among;
use crate::data::lost_data;
use crate::deploy::dependencies;
use crate::pass::decisions::Rollouts;
use crate::pass::placer::Placer;
use crate::pass::service::Service;
use crate::pass::snapshot::Snapshot;
use crate::pass::waiting_reasons;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter::Freed;
use crate::placement::select_node::{NodeSelector, PlacementRequest};
use jaco_model::command::RunStep;
use jaco_model::entity::{Deployment, Run, Slot};
use jaco_model::spec::{Mount, ServiceMode};
use jaco_model::{ErrorCode, Fault, NodeId, ReplicaId};
use jaco_queries::directory_holders;
use jaco_state::State;

/// The node of a run, and the slot whose data it gets.
struct Destination {
    node: NodeId,
    slot: Slot,
}

/// The nodes among which a run is placed.
#[derive(Clone, Copy)]
enum Choice {
    /// Any that fits, and a silent one only if no other does.
    Any,
    /// The one that the user has asked for.
    Asked(NodeIndex),
    /// Any that fits and is not silent.
    Responsive,
}

/// Returns the step that places a run, or the reason why it waits.
pub(super) fn place<'a>(
    snapshot: Snapshot<'a>,
    rollouts: &Rollouts<'_>,
    deployment: &'a Deployment,
    run: &Run,
    placer: &mut Placer<'a>,
) -> Result<RunStep, Fault> {
    let state = snapshot.state;
    let service = service_of(state, rollouts, deployment, run)?;
    let is_own_schedule = run.schedule_name() == Some("");
    state.check_second_server(&service.record.spec, service.spec, &run.options, is_own_schedule)?;
    let choice = match &run.node {
        Some(node) => Choice::Asked(placer.cluster().index_of(node).ok_or_else(node_removed)?),
        None => Choice::Any,
    };
    let Destination { node, slot } = reserve(snapshot, &service, run, choice, placer)?;
    Ok(RunStep::Place { run: run.id.clone(), node, slot })
}

/// Returns the step that moves a placed run to a responsive node, if one fits.
pub(super) fn move_elsewhere<'a>(
    snapshot: Snapshot<'a>,
    rollouts: &Rollouts<'_>,
    deployment: &'a Deployment,
    run: &Run,
    placer: &mut Placer<'a>,
) -> Option<RunStep> {
    let service = service_of(snapshot.state, rollouts, deployment, run).ok()?;
    let Destination { node, slot } =
        reserve(snapshot, &service, run, Choice::Responsive, placer).ok()?;
    Some(RunStep::Move { run: run.id.clone(), node, slot })
}

/// Returns the service as the revision of the run has it.
fn service_of<'a>(
    state: &'a State,
    rollouts: &Rollouts<'_>,
    deployment: &'a Deployment,
    run: &Run,
) -> Result<Service<'a>, Fault> {
    let record = state.revision(&run.deployment, run.revision).ok_or_else(revision_gone)?;
    let spec = record.spec.runnable(run.service.as_str()).ok_or_else(revision_gone)?;
    Ok(Service::from_state(state, rollouts, deployment, record, spec))
}

/// Selects the destination of a run, and counts the run against the capacity there.
fn reserve<'a>(
    snapshot: Snapshot<'a>,
    service: &Service<'a>,
    run: &Run,
    choice: Choice,
    placer: &mut Placer<'a>,
) -> Result<Destination, Fault> {
    let state = snapshot.state;
    let Service { deployment, record, spec, .. } = *service;
    let asked = if let Choice::Asked(node) = choice { Some(node) } else { None };
    let selector = selector_for_run(state, service, placer)?;
    let cluster = placer.cluster();
    let mut first_reason = None;
    for slot in slots_to_try(cluster, &selector, asked) {
        let unlocked = state.check_run_not_locked(&record.spec, spec, &slot);
        let found = unlocked
            .and_then(|()| find_node(snapshot, cluster, deployment, &selector, &slot, asked));
        match found {
            Ok(node) if matches!(choice, Choice::Responsive) && cluster.nodes()[node].is_silent => {
            }
            Ok(node) => {
                let id = cluster.nodes()[node].node.id.clone();
                placer.occupy(node, &selector.claims, &ReplicaId::new(run.id.as_str()), &slot);
                return Ok(Destination { node: id, slot });
            }
            Err(reason) => first_reason = first_reason.or(Some(reason)),
        }
    }
    Err(first_reason.unwrap_or_else(node_removed))
}

fn selector_for_run<'a>(
    state: &'a State,
    service: &Service<'a>,
    placer: &mut Placer<'a>,
) -> Result<NodeSelector<'a>, Fault> {
    let Service { record, spec, .. } = *service;
    let mut selector = placer.new_selector(service);
    selector.claims.ports.clear();
    selector.is_job = true;
    if !selector.slot_nodes.is_empty() {
        return Ok(selector);
    }
    // Without a replica to follow, the run goes to the only copy of each kind of data, also of a
    // directory that it only reads.
    selector.is_alone = true;
    selector.ties.directories.clear();
    if !spec.has_local_binds() {
        return Ok(selector);
    }
    let mut on_no_member = Vec::new();
    for path in spec.container.mounts.iter().filter_map(Mount::bind_source) {
        let holders = directory_holders(state, &record.spec, path);
        if holders.is_empty() {
            on_no_member.push(path);
        }
        selector.ties.directories.push((path, holders));
    }
    match lost_directory_among(state, &on_no_member) {
        Some((tombstone, path)) => Err(lost_data::lost_path(tombstone, path)),
        None => Ok(selector),
    }
}

/// Returns the slots that have had a node, or else those that could get one.
fn slots_to_try(
    cluster: &ClusterCapacity<'_>,
    selector: &NodeSelector<'_>,
    asked: Option<NodeIndex>,
) -> Vec<Slot> {
    let mut slots = Vec::from_iter(selector.slot_nodes.clone());
    if slots.is_empty() {
        if selector.spec.mode != ServiceMode::Global {
            return vec![Slot::Index(0)];
        }
        let names = cluster.nodes().iter().map(|entry| entry.node.name.clone());
        slots.extend(names.map(Slot::Node).zip(0..));
    }
    // One slot for each node is enough, and bounds the work for a large service.
    slots.sort_by_key(|(_, node)| (Some(*node) != asked, cluster.nodes()[*node].is_silent, *node));
    slots.dedup_by_key(|(_, node)| *node);
    slots.into_iter().map(|(slot, _)| slot).collect()
}

fn find_node<'a>(
    snapshot: Snapshot<'_>,
    cluster: &ClusterCapacity<'a>,
    deployment: &Deployment,
    selector: &NodeSelector<'a>,
    slot: &Slot,
    asked: Option<NodeIndex>,
) -> Result<NodeIndex, Fault> {
    let mut only = asked;
    if let Slot::Node(name) = slot {
        only = only.or(cluster.index_of_name(name));
    }
    for owner in selector.spec.namespace_owners() {
        let instance = dependencies::instance_in_slot(snapshot.state, deployment, owner, slot);
        let node = instance.and_then(|instance| cluster.index_of(&instance.node));
        if node.is_none() || (only.is_some() && only != node) {
            return Err(waiting_reasons::awaits_namespace_owner(owner));
        }
        only = node;
    }
    let request = PlacementRequest {
        slot,
        // A run is no replica, so none of those counts against `max_replicas_per_node`.
        own: selector.slot_nodes.values().copied().collect(),
        freed: Freed::default(),
        prefer: None,
        footprint: 0,
        only,
        kept_on: None,
        past: &[],
        at: snapshot.timestamp(),
    };
    let chosen = selector.choose(cluster, &request);
    chosen.map_err(|rejections| waiting_reasons::unplaced(selector.spec, cluster, &rejections))
}

fn revision_gone() -> Fault {
    Fault::new(ErrorCode::RevisionNotFound, "its revision is not kept")
}

fn node_removed() -> Fault {
    Fault::new(ErrorCode::NodeLost, "the node that it asks for was removed")
}
