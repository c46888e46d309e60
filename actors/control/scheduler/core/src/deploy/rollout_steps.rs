//! The pace of a rollout: the slots that are due, and the number that may be replaced at once.
//!
//! It follows from `parallelism`, `delay` and the service's dependencies. All steps of a service
//! share one `max_unavailable` budget. `replacer.rs` takes the steps.

use crate::cluster::displaced;
use crate::deploy::dependencies;
use crate::deploy::rollout::RolloutDraft;
use crate::deploy::rollout_health::ReplicaHealth;
use crate::jobs::revision_jobs;
use crate::pass::decisions::Rollouts;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::timers::VisitTimers;
use jaco_model::entity::Rollout;
use jaco_model::spec::{UpdateOrder, UpdatePolicy};
use jaco_state::State;

/// Returns the indexes of the slots whose replacement may begin, in the order in which to try them.
pub(crate) fn due_slots(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &mut Service<'_>,
    rollout: &RolloutDraft<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> Vec<usize> {
    let mut candidates: Vec<usize> = (0..service.slots.len())
        .filter(|index| is_candidate(service, rollout.record(), &service.slots[*index]))
        .collect();
    // Replace instances that are not ready first: that costs no availability.
    candidates.sort_by_key(|index| service.slots[*index].old_is_ready());
    for index in &candidates {
        // A slot that is not attempted in this pass keeps its previous waiting reason.
        service.slots[*index].keep_stored_reason();
    }
    if candidates.is_empty() || is_in_delay(rollout, timers, revisit) {
        return Vec::new();
    }
    not_awaiting_dependencies(state, rollouts, service, candidates)
}

fn is_candidate(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    slot.current.is_none()
        && !slot.outdated.is_empty()
        && slot.leaving.is_empty()
        && slot.running_job.is_none()
        && slot.awaited_commands.is_empty()
        && !slot.is_interrupted()
        && !slot.was_tried(&service.wanted, rollout.started_at)
}

/// Returns true if the `delay` between two batches has not elapsed yet.
fn is_in_delay(
    rollout: &RolloutDraft<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> bool {
    let delay = rollout.policy().delay;
    let Rollout { service, done, .. } = rollout.record();
    if delay.0 == 0 || *done == 0 {
        return false;
    }
    revisit.wait_until(timers.last_step(service, *done).plus(delay.std()))
}

/// Returns all candidates, or only the displaced ones while the service waits for a dependency.
fn not_awaiting_dependencies(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &mut Service<'_>,
    candidates: Vec<usize>,
) -> Vec<usize> {
    let Service { deployment, record, spec, .. } = *service;
    let is_its_turn = dependencies::are_rolled_out(rollouts, deployment, record, spec);
    let unmet = dependencies::first_unmet(state, deployment, spec);
    if is_its_turn && unmet.is_none() {
        return candidates;
    }
    let (displaced, waiting): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|index| {
        let slot = &service.slots[*index];
        slot.outdated.len() == 1 && displaced::instance(state, rollouts, service, slot).is_some()
    });
    if is_its_turn {
        for index in waiting {
            service.slots[index].waiting_reason.clone_from(&unmet);
        }
    }
    displaced
}

/// Returns the number of replacements that may begin now.
pub(crate) fn free_steps(service: &Service<'_>, policy: &UpdatePolicy) -> usize {
    if service.job.is_some() || policy.parallelism == 0 {
        return revision_jobs::n_startable(service);
    }
    let n_in_flight = service.count_slots(|slot| counts_against_parallelism(slot, policy));
    policy.parallelism.saturating_sub(n_in_flight) as usize
}

/// Returns true if the slot counts against `parallelism`.
///
/// A start-first step counts until traffic has moved. It also counts during `monitor` if `delay` is
/// set. So does a stop-first step, which has no old instance to fall back on.
fn counts_against_parallelism(slot: &SlotView<'_>, policy: &UpdatePolicy) -> bool {
    let overlaps = policy.order == UpdateOrder::StartFirst && policy.delay.0 == 0;
    match slot.current {
        Some(_) if !slot.outdated.is_empty() => true,
        None if slot.outdated.len() > 1 => true,
        Some(new) if overlaps && new.status.state.is_ready() => false,
        // Keep the capacity that the old instance freed for this slot.
        None if will_be_filled(slot) && slot.last_ended().is_some() => true,
        _ => is_in_flight(slot),
    }
}

pub(crate) fn is_in_flight(slot: &SlotView<'_>) -> bool {
    slot.placed
        || !slot.leaving.is_empty()
        || (slot.current.is_some() && matches!(slot.health, ReplicaHealth::Waiting { .. }))
}

/// Returns true if the slot is empty and is expected to be filled by this pass.
pub(crate) fn will_be_filled(slot: &SlotView<'_>) -> bool {
    slot.is_empty() && slot.replica.is_none_or(|replica| replica.waiting.is_none())
}

/// Returns the number of ready replicas that stop-first steps may stop. It is at least 1, or the
/// rollout could not progress.
pub(crate) fn max_unavailable(service: &Service<'_>, policy: &UpdatePolicy) -> u32 {
    match policy.parallelism {
        0 if policy.max_unavailable == 0 => service.n_wanted.max(1),
        _ => policy.max_unavailable.max(1),
    }
}
