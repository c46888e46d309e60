//! Handover: decides when to retire the old instance of a slot that has a successor.
//!
//! - Start-first: when the successor is ready. Its `monitor` period and the draining of the old
//!   instance overlap with the next steps.
//! - Stop-first: when the successor is staged, which means that its container has been created but
//!   not started.

use crate::cluster::{broken_paths, displaced};
use crate::data::{deploy_backups, written_files};
use crate::deploy::rollout_health::{ReplicaHealth, may_be_migrating};
use crate::deploy::rollout_steps::max_unavailable;
use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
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
    Neither,
}

/// Decides between the old and the new instance of each slot that has both.
pub(crate) fn hand_over(
    state: &State,
    service: &mut Service<'_>,
    policy: &UpdatePolicy,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    for index in 0..service.slots.len() {
        let slot = &service.slots[index];
        if slot.outdated.is_empty()
            || displaced::is_moving(state, decisions.rollouts(), service, slot)
            || broken_paths::is_moving(state, decisions.rollouts(), service, slot)
        {
            continue;
        }
        let Some(new) = slot.current else {
            keep_best_outdated(state, &mut service.slots[index], decisions);
            continue;
        };
        match pick_retired(state, service, index, new, policy, revisit) {
            Retire::Old => service.slots[index].retire_outdated(state, decisions),
            Retire::New => withdraw(&mut service.slots[index], new, decisions),
            Retire::Neither => {}
        }
    }
}

fn pick_retired(
    state: &State,
    service: &mut Service<'_>,
    index: usize,
    new: &Instance,
    policy: &UpdatePolicy,
    revisit: &mut Revisit,
) -> Retire {
    let slot = &service.slots[index];
    if slot.outdated.iter().any(|old| written_files::is_left_behind(state, service, old, new)) {
        return Retire::New;
    }
    // The backups need the old container, and the new one cannot take over before them.
    if deploy_backups::hold_back(service) && !matches!(slot.health, ReplicaHealth::Failed(_)) {
        return Retire::Neither;
    }
    // The old instance serves no traffic, so there is no reason to keep it.
    if !slot.old_is_ready() {
        return Retire::Old;
    }
    if let ReplicaHealth::Failed(_) = slot.health {
        // Stopping the new instance could interrupt a data migration.
        return if may_be_migrating(state, &service.record.spec, service.spec, new) {
            Retire::Neither
        } else {
            Retire::New
        };
    }
    if is_staged(state, slot, new) {
        let may_stop = service.try_disrupt(max_unavailable(service, policy));
        return if may_stop { Retire::Old } else { Retire::Neither };
    }
    let serves = matches!(new.status.state, InstanceState::Running | InstanceState::Completed);
    let is_monitored = slot.health != ReplicaHealth::Healthy;
    if !serves && !is_monitored {
        // This is a move outside a rollout. If it times out, the old instance stays.
        let has_time = revisit.wait_until_cluster_time(move_deadline(service, new));
        return if has_time { Retire::Neither } else { Retire::New };
    }
    if !serves || (is_monitored && is_last_known_good(service, index)) {
        return Retire::Neither;
    }
    if may_drain(service, policy) { Retire::Old } else { Retire::Neither }
}

fn move_deadline(service: &Service<'_>, new: &Instance) -> WallMs {
    let limit = MOVE_TIMEOUT.0.saturating_add(service.spec.start_limit.0);
    WallMs(new.created_at.0.saturating_add(limit))
}

/// Retires the new instance. After a move, the old one is the current one again.
fn withdraw<'a>(slot: &mut SlotView<'a>, new: &'a Instance, decisions: &mut Decisions<'_>) {
    let was_a_move = slot.health == ReplicaHealth::Healthy;
    slot.current = if was_a_move { slot.outdated.pop() } else { None };
    slot.leaving.push(new);
    decisions.retire(new);
}

/// Retires all outdated instances but one, preferring the oldest ready one that may stay on its
/// node. A superseded rollout can leave several.
fn keep_best_outdated(state: &State, slot: &mut SlotView<'_>, decisions: &mut Decisions<'_>) {
    let rank = |old: &&Instance| {
        let generation = old.id.generation;
        let must_leave =
            state.is_being_drained(&old.node) || broken_paths::is_on_avoided_node(state, old);
        // If all have to leave, retiring the newest would look like a failed replacement.
        let newest_first = if must_leave { Some(generation) } else { None };
        (old.status.state.is_ready(), !must_leave, newest_first, Reverse(generation))
    };
    let Some(best) = slot.outdated.iter().copied().max_by_key(rank) else { return };
    slot.outdated.retain(|old| old.id != best.id);
    slot.retire_outdated(state, decisions);
    slot.outdated.push(best);
}

/// Returns true if a stop-first successor only waits for the old instance to stop.
pub(crate) fn is_staged(state: &State, slot: &SlotView<'_>, new: &Instance) -> bool {
    // The old instance may have the last address of the block.
    let needs_address =
        new.status.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::NetworkBlockFull);
    let precedes = |old: &&Instance| old.node == new.node && old.id.generation < new.id.generation;
    (new.status.container_id.is_some() || needs_address)
        && slot.outdated.iter().chain(&slot.leaving).any(precedes)
        && state
            .revision(&new.deployment, new.revision)
            .is_some_and(|record| record.is_stop_first(&new.service))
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
/// more, drain at a time. The half is rounded up, or the last of three replicas would wait for the
/// whole drain of the first.
fn may_drain(service: &Service<'_>, policy: &UpdatePolicy) -> bool {
    let draining = service.slots.iter().filter(|slot| !slot.leaving.is_empty()).count();
    let limit = policy.parallelism.max(service.n_wanted.div_ceil(2));
    policy.parallelism == 0 || draining < limit as usize
}
