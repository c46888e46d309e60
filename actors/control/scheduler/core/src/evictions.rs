//! Stops the replicas on a drained node that their rollout would never move.
//!
//! A rollout moves replicas at a pace that protects those which serve, and not at all once it is
//! paused. That holds back neither a replica that serves nothing, nor a forced drain.
//! `fill_slots.rs` places the successors.
//!
//! Tested by `tests/testdata/38_held_drains.txt`.

use crate::decisions::{Decisions, Rollouts};
use crate::node_status::{is_drained, is_drained_by_force};
use crate::placer::{OldInstance, Placer};
use crate::rollout_steps::{is_in_flight, will_be_filled};
use crate::service::Service;
use crate::slot_view::SlotView;
use jaco_model::entity::RolloutState;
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
            if !slot.is_ready() || is_held(decisions.rollouts(), service, slot) {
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

/// Returns true if the slot has no successor for its instances, which have to leave their nodes.
fn is_left_on_drained_node(state: &State, slot: &SlotView<'_>) -> bool {
    slot.current.is_none()
        && !slot.placed
        && !slot.is_global()
        && slot.awaited_commands.is_empty()
        && !slot.outdated.is_empty()
        && slot.outdated.iter().all(|old| is_drained(state, &old.node))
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
