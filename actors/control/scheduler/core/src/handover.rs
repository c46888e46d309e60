//! Handover: decides when to retire the old instance of a slot that has a successor.
//!
//! - Start-first: when the successor is ready. Its `monitor` period and the draining of the old
//!   instance overlap with the next steps.
//! - Stop-first: when the successor is staged, which means that its container has been created but
//!   not started.

use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::rollout_health::{ReplicaHealth, may_be_migrating};
use crate::rollout_steps::max_unavailable;
use crate::slot_view::SlotView;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::spec::UpdatePolicy;
use jaco_model::{ErrorCode, Millis, WallMs};
use jaco_state::State;
use std::cmp::Reverse;

/// Time allowed for the image pull of a moved replica, in addition to `start_limit`.
const MOVE_TIMEOUT: Millis = Millis::secs(600);

/// The instance of an old/new pair to retire.
enum Retire {
    Old,
    New,
}

impl<'a> Pass<'a> {
    /// Decides between the old and the new instance of each slot that has both.
    pub(crate) fn hand_over(&mut self, service: &mut Service<'a>, policy: &UpdatePolicy) {
        for index in 0..service.slots.len() {
            let slot = &service.slots[index];
            if slot.outdated.is_empty() || self.is_moving(service, slot) {
                continue;
            }
            let slot = &mut service.slots[index];
            let Some(current) = slot.current else {
                self.keep_best_outdated(slot);
                continue;
            };
            let pick_retired = self.pick_retired(service, index, current, policy);
            let slot = &mut service.slots[index];
            match pick_retired {
                Some(Retire::Old) => self.retire_outdated(slot),
                Some(Retire::New) => {
                    let was_a_move = slot.health == ReplicaHealth::Healthy;
                    slot.current = if was_a_move { slot.outdated.pop() } else { None };
                    slot.leaving.push(current);
                    self.retire(current);
                }
                None => {}
            }
        }
    }

    fn pick_retired(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        new: &Instance,
        policy: &UpdatePolicy,
    ) -> Option<Retire> {
        let slot = &service.slots[index];
        let serves = matches!(new.status.state, InstanceState::Running | InstanceState::Completed);
        match &slot.health {
            _ if slot.outdated.iter().any(|old| self.leaves_written_file(service, old, new)) => {
                Some(Retire::New)
            }
            // The old instance serves no traffic, so there is no reason to keep it.
            _ if !slot.old_is_ready() => Some(Retire::Old),
            // Stopping the new instance could interrupt a data migration.
            ReplicaHealth::Failed(_) => {
                (!may_be_migrating(service.spec, new)).then_some(Retire::New)
            }
            _ if is_staged(self.state, slot, new) => {
                service.try_disrupt(max_unavailable(service, policy)).then_some(Retire::Old)
            }
            // This is a move outside a rollout. If it times out, the old instance stays.
            ReplicaHealth::Healthy if !serves => {
                let limit = MOVE_TIMEOUT.0.saturating_add(service.spec.start_limit.0);
                let until = WallMs(new.created_at.0.saturating_add(limit));
                if until <= self.timestamp() {
                    return Some(Retire::New);
                }
                self.requeue_at_cluster_time(until);
                None
            }
            ReplicaHealth::Waiting { .. } if !serves || is_last_known_good(service, index) => None,
            ReplicaHealth::Healthy | ReplicaHealth::Waiting { .. } => {
                may_drain(service, policy).then_some(Retire::Old)
            }
        }
    }

    /// Retires the outdated instances of a slot, except for running jobs.
    pub(crate) fn retire_outdated(&mut self, slot: &mut SlotView<'a>) {
        let state = self.state;
        for old in slot.outdated.extract_if(.., |old| !state.is_running_job(old)) {
            slot.leaving.push(old);
            self.retire(old);
        }
    }

    /// Retires all outdated instances but one, preferring the oldest ready one that may stay on its
    /// node. A superseded rollout can leave several.
    fn keep_best_outdated(&mut self, slot: &mut SlotView<'a>) {
        let rank = |old: &&Instance| {
            let (generation, must_leave) = (old.id.generation, self.is_drained(&old.node));
            // If all have to leave, retiring the newest would look like a failed replacement.
            (
                old.status.state.is_ready(),
                !must_leave,
                must_leave.then_some(generation),
                Reverse(generation),
            )
        };
        let Some(best) = slot.outdated.iter().copied().max_by_key(rank) else { return };
        slot.outdated.retain(|old| old.id != best.id);
        self.retire_outdated(slot);
        slot.outdated.push(best);
    }
}

/// Returns true if a stop-first successor only waits for the old instance to stop.
pub(crate) fn is_staged(state: &State, slot: &SlotView<'_>, new: &Instance) -> bool {
    // The old instance may hold the last address of the block.
    let needs_address =
        new.status.fault.as_ref().is_some_and(|it| it.code == ErrorCode::NetworkBlockFull);
    let precedes = |old: &&Instance| old.node == new.node && old.id.generation < new.id.generation;
    (new.status.container_id.is_some() || needs_address)
        && slot.outdated.iter().chain(&slot.leaving).any(precedes)
        && state
            .revision(&new.deployment, new.revision)
            .is_some_and(|it| it.is_stop_first(&new.service))
}

/// Returns true if the slot's old instance is the only one known to work. It is kept until a new
/// instance has passed `monitor`, so that a revision that crashes after a few seconds cannot take
/// down the whole service.
fn is_last_known_good(service: &Service<'_>, index: usize) -> bool {
    let mut others = service.slots.iter().enumerate().filter(|(other, _)| *other != index);
    !others.any(|(_, slot)| {
        slot.old_is_ready() || (slot.is_ready() && slot.health == ReplicaHealth::Healthy)
    })
}

/// Limits the surge: at most `parallelism` slots or half of the desired replicas, whichever is
/// more, drain at a time.
fn may_drain(service: &Service<'_>, policy: &UpdatePolicy) -> bool {
    let draining = service.slots.iter().filter(|slot| !slot.leaving.is_empty()).count();
    policy.parallelism == 0 || draining < policy.parallelism.max(service.n_wanted / 2) as usize
}
