//! Node loss: decides whether a replica on a down node is rescheduled or waits for the node.
//!
//! A slot that waits for its node, or for the data there, is *stranded*.
//!
//! | a replica | is rescheduled |
//! |---|---|
//! | of a global service | never; it returns with its node |
//! | with local volumes on the node | once all of them may be recreated (`recreate`) |
//! | with a database in anonymous volumes | never |
//! | that writes to a host directory | if `on_node_loss` sets a grace period |
//! | with `on_node_loss: wait` | never |
//! | of a singleton | once its lease has expired; never without a lease |
//! | of a job | like a singleton with `on_node_loss: retry`; otherwise never (`jobs/revision_jobs.rs`) |
//! | pinned to hosts, at most one on each | if a listed host is free |
//! | any other | after the grace period |
//!
//! A node whose engine stays down reports the instances that no longer serve as lost. The same table
//! applies to them, except that volumes are never recreated.
//!
//! If more than a third of a larger cluster goes down within a minute (a *storm*), a network
//! partition is the likelier cause, so rescheduling is delayed briefly.
//!
//! Tested by `tests/testdata/20_node_loss.txt` and `29_engine_loss.txt`.

use crate::cluster::singleton;
use crate::data::written_files;
use crate::jobs::revision_jobs;
use crate::pass::decisions::Decisions;
use crate::pass::placer::{OldInstance, Placer};
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::pass::timers::VisitTimers;
use jaco_model::entity::{Instance, InstanceState, Node, NodeStatus};
use jaco_model::name::anonymous_volumes;
use jaco_model::spec::{NodeLossAction, PlacementPolicy, VolumeSpec};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_queries::awaited_promotion;
use jaco_state::State;
use std::sync::Arc;

/// Minimum cluster size for storm detection. In a smaller cluster, one or two failed nodes are
/// already a third.
const STORM_NODES_MIN: usize = 6;

/// Node failures within this window count towards the same storm.
const STORM_WINDOW: Millis = Millis::secs(60);
/// Delay of rescheduling after the last failure of a storm.
const STORM_WAIT: Millis = Millis::secs(30);

/// Retires lost instances that have a successor, and strands the slots that must wait for a node.
pub(crate) fn handle<'a>(
    snapshot: Snapshot<'a>,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    let state = snapshot.state;
    for index in 0..service.slots.len() {
        if revision_jobs::handle_lost(state, &mut service.slots[index], decisions) {
            continue;
        }
        retire_lost(&mut service.slots[index], decisions);
        let slot = &service.slots[index];
        if slot.active().next().is_some() {
            continue;
        }
        let is_exclusive = is_exclusive(service, slot);
        let lease =
            if is_exclusive { singleton::await_leases(state, slot, timers, revisit) } else { None };
        let mut stranded = awaits_node(snapshot, service, slot, revisit).or(lease);
        if stranded.is_none() && may_resume(state, service, slot) {
            stranded = placer.find_node(service, index, OldInstance::Gone).err();
        }
        let slot = &mut service.slots[index];
        slot.stranded = stranded;
        if is_exclusive && slot.stranded.is_none() {
            slot.abandon(decisions);
        }
    }
}

/// Retires the lost instances of a slot. The best one is kept until a successor is ready, in case
/// its node recovers first.
fn retire_lost(slot: &mut SlotView<'_>, decisions: &mut Decisions<'_>) {
    let is_starting = slot.current.is_some_and(|current| {
        !matches!(current.status.state, InstanceState::Running | InstanceState::Completed)
    });
    let is_needed = slot.active().next().is_none() || is_starting;
    let rank = |lost: &&Instance| (lost.status.state.is_ready(), lost.id.generation);
    let kept = if is_needed { slot.lost.iter().copied().max_by_key(rank) } else { None };
    for lost in slot.lost.extract_if(.., |lost| kept.is_none_or(|kept| kept.id != lost.id)) {
        decisions.retire(lost);
    }
}

/// Returns true if two instances of the slot must never run at once.
fn is_exclusive(service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    if service.job.is_none() {
        return service.spec.singleton;
    }
    slot.last_lost().or(slot.last_ended()).is_some_and(|last| last.status.leased)
}

/// Returns true for a singleton that has lost only its engine. Unless it is retired, it resumes in
/// its container, so it waits if it fits on no other node.
fn may_resume(state: &State, service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    service.spec.singleton && slot.lost.last().is_some_and(|lost| state.is_alive(&lost.node))
}

/// Returns the reason why a slot without an active instance waits for its last node.
fn awaits_node(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    revisit: &mut Revisit,
) -> Option<Fault> {
    let mut lost = slot.lost.last().copied();
    // An instance that `jaco stop` has retired on a down node may still run there.
    if service.spec.on_node_loss.action == NodeLossAction::Wait && slot.is_restarted() {
        lost = slot.last_lost();
    }
    match lost {
        Some(lost) => awaits_down_node(snapshot, service, slot, lost, revisit),
        None => awaits_drained_node(snapshot, service, slot, revisit),
    }
}

fn awaits_drained_node(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    revisit: &mut Revisit,
) -> Option<Fault> {
    if !slot.is_empty() || !slot.leaving.is_empty() {
        return None;
    }
    let state = snapshot.state;
    let node = state.nodes.get(state.data_node(slot.last_ended()?));
    let drained =
        node.filter(|node| node.drain.is_some() && !state.is_kept_on(&slot.id, &node.id))?;
    let data = data_on(snapshot, service, slot, drained, revisit)?;
    Some(data_unavailable(drained, &data, "which is drained"))
}

fn awaits_down_node(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    lost: &Instance,
    revisit: &mut Revisit,
) -> Option<Fault> {
    let node = snapshot.state.nodes.get(&lost.node)?;
    if slot.is_global() {
        return Some(resumes_with_node(node));
    }
    if let Some(data) = data_on(snapshot, service, slot, node, revisit) {
        let is_down = node.status == NodeStatus::Down;
        let why = if is_down { "which is down" } else { "whose Docker is down" };
        return Some(data_unavailable(node, &data, why));
    }
    // Any other anonymous volume makes no replica wait, unless it has a standby.
    let deployment = &service.deployment.name;
    if let Some(reason) = awaited_promotion(snapshot.state, deployment, service.spec, &slot.slot) {
        return Some(reason);
    }
    if service.spec.on_node_loss.action == NodeLossAction::Wait {
        return Some(rescheduling_prevented(node));
    }
    if is_pinned(snapshot.state, service) {
        return Some(no_listed_host_free(node));
    }
    let (until, cause) = delay(snapshot, service, node, lost);
    if revisit.wait_until_cluster_time(until) {
        return Some(rescheduling_delayed(node, cause));
    }
    None
}

/// Returns the volume or host directory with the slot's data on a node. Volumes that may be
/// recreated are ignored.
fn data_on(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    node: &Node,
    revisit: &mut Revisit,
) -> Option<String> {
    for volume in service.demand().local_volumes() {
        let name = volume.name_for(&slot.slot);
        let is_there = snapshot.state.volumes.contains_key(&(name.clone(), node.id.clone()));
        if is_there && (service.job.is_some() || !may_recreate(snapshot, volume, node, revisit)) {
            return Some(name);
        }
    }
    if service.database_home(snapshot.state, slot) == Some(&node.id) {
        return Some(anonymous_volumes(&slot.id));
    }
    let file = written_files::path_on(snapshot.state, service, &node.id);
    file.or(service.spec.data_directory().map(str::to_owned))
}

fn may_recreate(
    snapshot: Snapshot<'_>,
    volume: &VolumeSpec,
    node: &Node,
    revisit: &mut Revisit,
) -> bool {
    let Some(grace) = volume.recreate_after else { return false };
    !revisit.wait_until_cluster_time(grace_ends(snapshot, node.down_since(), grace))
}

/// Returns the end of the storm delay or of the grace period, whichever is later, and its name.
fn delay(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    node: &Node,
    lost: &Instance,
) -> (WallMs, &'static str) {
    let since = if node.status == NodeStatus::Down {
        node.down_since()
    } else {
        node.engine_down_since().or(Some(lost.status.since.min(snapshot.timestamp())))
    };
    let grace = service.spec.on_node_loss.grace.unwrap_or(snapshot.settings.reschedule_grace);
    let grace_ends = grace_ends(snapshot, since, grace);
    match storm_ends(snapshot.state) {
        Some(storm_ends) if storm_ends > grace_ends => (storm_ends, "storm"),
        Some(_) | None => (grace_ends, "grace"),
    }
}

fn grace_ends(snapshot: Snapshot<'_>, since: Option<WallMs>, grace: Millis) -> WallMs {
    let since = since.unwrap_or(snapshot.timestamp());
    WallMs(since.0.saturating_add(grace.0))
}

/// Returns the end of the storm delay, or `None` if the latest failures were no storm.
fn storm_ends(state: &State) -> Option<WallMs> {
    let failures: Vec<WallMs> = state.nodes.values().filter_map(|node| node.down_since()).collect();
    let last = *failures.iter().max()?;
    let n_recent =
        failures.iter().filter(|at| at.0.saturating_add(STORM_WINDOW.0) > last.0).count();
    let n_nodes = state.nodes.len();
    if n_nodes < STORM_NODES_MIN || n_recent * 3 <= n_nodes {
        return None;
    }
    Some(WallMs(last.0.saturating_add(STORM_WAIT.0)))
}

/// Returns true if the service lists at least as many hosts as it has replicas, and every listed
/// host that is up already has a replica.
fn is_pinned(state: &State, service: &Service<'_>) -> bool {
    let hosts = &service.spec.placement.hosts;
    if service.spec.placement.policy != PlacementPolicy::Hosts
        || service.n_wanted as usize > hosts.len()
    {
        return false;
    }
    let is_listed_and_up = |node: &&Arc<Node>| {
        node.status != NodeStatus::Down && !node.lacks_engine() && hosts.contains(&node.name)
    };
    let has_replica = |node: &Arc<Node>| {
        service.slots.iter().flat_map(SlotView::active).any(|instance| instance.node == node.id)
    };
    state.nodes.values().filter(is_listed_and_up).all(has_replica)
}

fn data_unavailable(node: &Node, data: &str, why: &str) -> Fault {
    let message = format!("its data is on {}, {why}", node.name);
    Fault::new(ErrorCode::VolumeWaiting, message).with_host(&node.name).with("volume", data)
}

fn resumes_with_node(node: &Node) -> Fault {
    let message = format!("{}; the replica resumes when the node is back", outage(node));
    Fault::new(ErrorCode::NodeLost, message).with_host(&node.name)
}

fn rescheduling_prevented(node: &Node) -> Fault {
    let message = format!("{}, and on_node_loss prevents rescheduling", outage(node));
    let fault = Fault::new(ErrorCode::NodeLost, message).with_host(&node.name);
    fault.with("held_by", "on_node_loss")
}

fn no_listed_host_free(node: &Node) -> Fault {
    let message = format!("{}, and every other listed host already has a replica", outage(node));
    let fault = Fault::new(ErrorCode::CannotSatisfyHostPlacement, message);
    fault.with_host(&node.name).with("missing", &node.name)
}

fn rescheduling_delayed(node: &Node, cause: &str) -> Fault {
    let message =
        format!("{}; the replica will be rescheduled unless the node recovers", outage(node));
    Fault::new(ErrorCode::NodeLost, message).with_host(&node.name).with("held_by", cause)
}

fn outage(node: &Node) -> String {
    match node.status {
        NodeStatus::Down => format!("{} is down", node.name),
        NodeStatus::Joining | NodeStatus::Ready => format!("Docker on {} is down", node.name),
    }
}
