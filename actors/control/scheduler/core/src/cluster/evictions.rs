//! Stops the replicas on a drained node that their rollout would never move.
//!
//! A rollout moves replicas at a pace that protects those which serve, and not at all once it is
//! paused. That holds back neither a replica that serves nothing, nor a forced drain.
//! `fill_slots.rs` places the successors. A replica that gets no successor stops after its
//! dependents on the same node, as it does for `jaco stop`.
//!
//! Tested by `tests/testdata/38_held_drains.txt` and `39_drain_order.txt`.

use crate::cluster::node_status::{is_drained_by_force, must_leave};
use crate::deploy::rollout_steps::{is_in_flight, will_be_filled};
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::{OldInstance, Placer};
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::entity::{Instance, RolloutState, Slot};
use jaco_state::State;

/// Retires the instances that the rollout has left on drained nodes, as far as they may go.
pub(crate) fn evict<'a>(
    state: &State,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
) {
    // The rollback that follows an aborted rollout moves the replicas.
    if service.job.is_some() || decisions.rollouts().is_in(&service.key, RolloutState::Aborted) {
        return;
    }
    for index in 0..service.slots.len() {
        let slot = &service.slots[index];
        if !is_left_on_drained_node(state, slot) {
            continue;
        }
        if slot.outdated.iter().all(|old| is_drained_by_force(state, &old.node)) {
            let is_due = is_held(decisions.rollouts(), service, slot)
                && !awaits_dependents(state, service, slot);
            if is_due || !slot.is_ready() {
                stop(state, &mut service.slots[index], decisions);
            }
        } else if slot.is_failing() && !slot.is_ready() {
            match placer.find_node(service, index, OldInstance::Gone) {
                Ok(_) => stop(state, &mut service.slots[index], decisions),
                // It may recover where it is.
                Err(reason) => service.slots[index].waiting_reason = Some(reason),
            }
        }
    }
}

/// Returns true if the slot serves a replica that has yet to leave the same node.
pub(crate) fn awaits_dependents(state: &State, service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    let mut serving = slot.outdated.iter().filter(|old| old.status.state.is_ready());
    serving.any(|old| state.instances_on(&old.node).any(|other| stops_first(service, other)))
}

/// Returns true for a dependent of the service that a forced drain removes whatever the service does.
/// That excludes a global replica, which leaves last, and one that follows the owner of a namespace.
fn stops_first(service: &Service<'_>, other: &Instance) -> bool {
    let Some(spec) = service.record.spec.services.get(&other.service) else { return false };
    other.deployment == service.deployment.name
        && other.status.state.has_process()
        && matches!(other.slot, Slot::Index(_))
        && spec.namespace_owners().is_empty()
        && spec.depends_on.iter().any(|dependency| dependency.service == service.spec.name)
}

/// Returns true if the slot has no successor for its instances, which have to leave their nodes.
fn is_left_on_drained_node(state: &State, slot: &SlotView<'_>) -> bool {
    slot.current.is_none()
        && !slot.placed
        && !slot.is_global()
        && slot.awaited_commands.is_empty()
        && !slot.outdated.is_empty()
        && slot.outdated.iter().all(|old| must_leave(state, old))
}

/// Returns true if the rollout cannot move the slot, and no step under way could change that.
fn is_held(rollouts: &Rollouts<'_>, service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    let is_rolling = rollouts.is_in(&service.key, RolloutState::InProgress);
    let has_steps = service.slots.iter().any(|other| is_in_flight(other) || will_be_filled(other));
    (!is_rolling || slot.waiting_reason.is_some()) && !has_steps
}

fn stop(state: &State, slot: &mut SlotView<'_>, decisions: &mut Decisions<'_>) {
    slot.retired = true;
    slot.waiting_reason = None;
    slot.retire_outdated(state, decisions);
}
