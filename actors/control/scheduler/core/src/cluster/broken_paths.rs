//! Moves the replicas without data off the avoided end of a broken path, start-first.
//!
//! A replica that fits on no other node stays. `even_spread.rs` brings replicas back afterwards.
//! A rollout moves the outdated replicas itself. While it is held, they move with their revision.
//!
//! Tested by `tests/scheduler/broken_paths.rs`.

use crate::cluster::displaced::awaits_dependencies;
use crate::cluster::optional_moves::{has_data, has_failed_move, is_stateless};
use crate::deploy::scale::loads;
use crate::pass::awaited;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::Placer;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use jaco_model::entity::{Instance, Node, PathTraffic, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, NodeId};
use jaco_state::State;

/// Places a successor for one replica on an avoided node. The next pass takes the next one.
pub(crate) fn leave_avoided_nodes<'a>(
    snapshot: Snapshot<'_>,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let state = snapshot.state;
    let Some((index, old)) = next_to_leave(snapshot, decisions.rollouts(), service) else { return };
    revisit.mark_contending();
    let is_current = service.slots[index].current.is_some();
    let revision = if is_current { service.record.number } else { old.revision };
    for node in destinations(state, placer.cluster(), service) {
        if placer.fits_start_first(service, index, node) {
            return placer.place_revision(service, index, node, revision, decisions);
        }
    }
}

/// Returns true if the node is avoided, or is cut off from data of the deployment on one that is.
pub(crate) fn is_avoided_by(state: &State, deployment: &DeploymentName, node: &Node) -> bool {
    let has_its_data = |peer: &NodeId| {
        state.nodes.get(peer).is_some_and(|peer| peer.paths.is_avoided)
            && state.instances_on(peer).any(|instance| {
                instance.deployment == *deployment
                    && instance.status.state.has_process()
                    && state.spec_of(instance).is_some_and(ServiceSpec::writes_data)
            })
    };
    node.paths.is_avoided || node.paths.peers(PathTraffic::Mesh).any(has_its_data)
}

pub(crate) fn is_on_avoided_node(state: &State, instance: &Instance) -> bool {
    let node = state.nodes.get(&instance.node);
    node.is_some_and(|node| is_avoided_by(state, &instance.deployment, node))
}

/// Returns true if the instance's successor belongs on another node. The instance need not be ready,
/// because its healthcheck may depend on the broken path.
pub(crate) fn should_leave(
    snapshot: Snapshot<'_>,
    service: &Service<'_>,
    instance: &Instance,
) -> bool {
    is_on_avoided_node(snapshot.state, instance)
        && is_stateless(service)
        && !has_data(snapshot, instance)
}

/// Returns true if the slot's two outdated instances are a move that is in progress.
pub(crate) fn is_moving(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
) -> bool {
    let [old, new] = slot.outdated[..] else { return false };
    is_on_avoided_node(state, old)
        && slot.current.is_none()
        && old.revision == new.revision
        && !new.status.state.is_ready()
        && !new.status.state.has_ended()
        && is_held(state, rollouts, service)
}

/// Returns the index and the instance of a slot whose move may begin.
fn next_to_leave<'a>(
    snapshot: Snapshot<'_>,
    rollouts: &Rollouts<'_>,
    service: &Service<'a>,
) -> Option<(usize, &'a Instance)> {
    let state = snapshot.state;
    service.slots.iter().enumerate().find_map(|(index, slot)| {
        let old = slot.active().next()?;
        if !should_leave(snapshot, service, old) || !is_free_to_move(snapshot, slot, old) {
            return None;
        }
        let may_repeat = slot.current.is_some()
            || (is_held(state, rollouts, service) && is_placed_alike(state, service, old));
        (may_repeat && !is_rollout_busy(rollouts, service)).then_some((index, old))
    })
}

fn is_free_to_move(snapshot: Snapshot<'_>, slot: &SlotView<'_>, old: &Instance) -> bool {
    // An update that has failed says nothing about a move.
    let was_update = slot.last_ended().is_some_and(|last| last.spec_hash != old.spec_hash);
    !is_replacing(slot)
        && slot.lost.is_empty()
        && !old.status.state.has_ended()
        && (was_update || !has_failed_move(slot, old, snapshot.timestamp()))
        && !awaited::delays_move(snapshot.state, old)
}

fn is_replacing(slot: &SlotView<'_>) -> bool {
    slot.placed || slot.active().count() > 1 || !slot.leaving.is_empty()
}

/// Returns true if a move would add to the steps of a rollout, or precede its rollback.
fn is_rollout_busy(rollouts: &Rollouts<'_>, service: &Service<'_>) -> bool {
    rollouts.is_in(&service.key, RolloutState::Aborted)
        || (rollouts.is_in(&service.key, RolloutState::InProgress)
            && service.slots.iter().any(is_replacing))
}

/// Returns true if the rollout is open, but replaces nothing.
fn is_held(state: &State, rollouts: &Rollouts<'_>, service: &Service<'_>) -> bool {
    rollouts.is_in(&service.key, RolloutState::Paused)
        || (rollouts.is_in(&service.key, RolloutState::InProgress)
            && awaits_dependencies(state, rollouts, service))
}

/// Returns true if a node that is chosen for the current revision also suits the outdated instance.
fn is_placed_alike(state: &State, service: &Service<'_>, old: &Instance) -> bool {
    let Some(record) = state.revision(&old.deployment, old.revision) else { return false };
    let Some(spec) = state.spec_of(old) else { return false };
    !record.is_stop_first(&old.service)
        && !spec.singleton
        && spec.placement == service.spec.placement
        && spec.ports == service.spec.ports
        && spec.container.mounts == service.spec.container.mounts
        && spec.container.network_mode == service.spec.container.network_mode
}

/// Returns the nodes that may take a replica, the best first.
fn destinations(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    service: &Service<'_>,
) -> Vec<NodeIndex> {
    let loads = loads(&service.slots);
    let nodes = cluster.nodes();
    let mut ranked = Vec::from_iter(cluster.emptiest_first());
    ranked.retain(|&index| {
        !is_avoided_by(state, &service.deployment.name, nodes[index].node)
            && !nodes[index].is_silent
    });
    ranked.sort_by_key(|&index| {
        (nodes[index].is_flapping, loads.get(&nodes[index].node.id).copied())
    });
    ranked
}
