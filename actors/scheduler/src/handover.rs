//! The moment at which an old instance gives way, in a slot that has its successor too.
//!
//! Start-first: when the successor serves. Its `monitor` window and the old one's draining run beside
//! the next steps. Stop-first: when the successor is staged, that is, its container is made and the
//! node holds it back.

use crate::judge::{Verdict, may_be_migrating};
use crate::pass::Pass;
use crate::replace::max_unavailable;
use crate::service::Service;
use crate::slots::SlotView;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::spec::UpdatePolicy;
use jaco_model::{ErrorCode, Millis, WallMs};
use jaco_state::State;
use std::cmp::Reverse;

/// Time for the image of a replica that moves; its start has a limit of its own.
const MOVE_LIMIT: Millis = Millis::secs(600);

/// The instance of a pair that is retired now.
enum Loser {
    Old,
    New,
}

impl<'a> Pass<'a> {
    /// Decides between the old and the new instance of each slot that has both.
    pub(crate) fn resolve_pairs(&mut self, service: &mut Service<'a>, policy: &UpdatePolicy) {
        for index in 0..service.slots.len() {
            let slot = &mut service.slots[index];
            if slot.outdated.is_empty() {
                continue;
            }
            let Some(current) = slot.current else {
                self.keep_one(slot);
                continue;
            };
            let loser = self.loser(service, index, current, policy);
            let slot = &mut service.slots[index];
            match loser {
                Some(Loser::Old) => self.retire_outdated(slot),
                Some(Loser::New) => {
                    let was_a_move = slot.verdict == Verdict::Proven;
                    slot.current = if was_a_move { slot.outdated.pop() } else { None };
                    slot.leaving.push(current);
                    self.retire(current);
                }
                None => {}
            }
        }
    }

    fn loser(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        new: &Instance,
        policy: &UpdatePolicy,
    ) -> Option<Loser> {
        let slot = &service.slots[index];
        let serves = matches!(new.status.state, InstanceState::Running | InstanceState::Completed);
        match &slot.verdict {
            // What does not serve anyway need not wait for its successor.
            _ if !slot.old_is_ready() => Some(Loser::Old),
            Verdict::Failed(_) => (!may_be_migrating(service.spec, new)).then_some(Loser::New),
            _ if is_staged(self.state, slot, new) => {
                service.take_ready(max_unavailable(service, policy)).then_some(Loser::Old)
            }
            // A move, which the old one outlives if it comes to nothing.
            Verdict::Proven if !serves => {
                let limit = MOVE_LIMIT.0.saturating_add(service.spec.start_limit.0);
                let until = WallMs(new.created_at.0.saturating_add(limit));
                if until <= self.stamp() {
                    return Some(Loser::New);
                }
                self.look_again_at(until);
                None
            }
            Verdict::Waiting { .. } if !serves || is_last_resort(service, index) => None,
            Verdict::Proven | Verdict::Waiting { .. } => {
                may_drain(service, policy).then_some(Loser::Old)
            }
        }
    }

    pub(crate) fn retire_outdated(&mut self, slot: &mut SlotView<'a>) {
        for old in std::mem::take(&mut slot.outdated) {
            slot.leaving.push(old);
            self.retire(old);
        }
    }

    /// Of several outdated instances, left by a rollout that was overtaken, one is enough.
    fn keep_one(&mut self, slot: &mut SlotView<'a>) {
        let rank = |old: &&Instance| (old.status.state.is_ready(), Reverse(old.id.generation));
        let Some(best) = slot.outdated.iter().copied().max_by_key(rank) else { return };
        slot.outdated.retain(|old| old.id != best.id);
        self.retire_outdated(slot);
        slot.outdated.push(best);
    }
}

/// Returns whether a stop-first successor lacks nothing but the end of the old instance.
pub(crate) fn is_staged(state: &State, slot: &SlotView<'_>, new: &Instance) -> bool {
    // The old one may hold the last address.
    let needs_address =
        new.status.fault.as_ref().is_some_and(|it| it.code == ErrorCode::NetworkBlockFull);
    let precedes = |old: &&Instance| old.node == new.node && old.id.generation < new.id.generation;
    (new.status.container_id.is_some() || needs_address)
        && slot.outdated.iter().chain(&slot.leaving).any(precedes)
        && state
            .revision(&new.deployment, new.revision)
            .is_some_and(|it| it.is_stop_first(&new.service))
}

/// Returns whether a slot's old instance is the only one known to work. It stays until a new one has
/// outlived `monitor`, so a version that crashes after two seconds never takes the whole service.
fn is_last_resort(service: &Service<'_>, index: usize) -> bool {
    let mut others = service.slots.iter().enumerate().filter(|(other, _)| *other != index);
    !others.any(|(_, slot)| {
        slot.old_is_ready() || (slot.is_ready() && slot.verdict == Verdict::Proven)
    })
}

/// Bounds the extra replicas: half of the wanted ones drain at a time, or `parallelism`.
fn may_drain(service: &Service<'_>, policy: &UpdatePolicy) -> bool {
    let draining = service.slots.iter().filter(|slot| !slot.leaving.is_empty()).count();
    policy.parallelism == 0 || draining < policy.parallelism.max(service.n_wanted / 2) as usize
}
