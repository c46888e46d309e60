//! Replicas that have to leave their node while their service waits for `depends_on`.
//!
//! A drain or the loss of a node can stop the dependency itself, so a replica that already ran moves
//! without waiting. It keeps its revision: the new one still waits, for example for a migration.
//! Code that an undo has taken back does not return this way, because it would meet the restored data.
//!
//! Tested by `tests/testdata/31_displaced.txt` and `tests/scheduler/displaced.rs`.

use crate::cluster::node_status::must_leave;
use crate::deploy::dependencies;
use crate::pass::decisions::Rollouts;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::entity::Instance;
use jaco_state::State;
use std::sync::Arc;

/// Returns the instance that the slot's next one replaces, if it ran, cannot stay on its node, and
/// its service waits for a dependency.
pub(crate) fn instance<'a>(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
    slot: &SlotView<'a>,
) -> Option<&'a Instance> {
    let last = slot.outdated.last().copied().or(slot.last_lost()).or(slot.last_ended())?;
    if service.job.is_some()
        || last.status.has_completed()
        || state.spec_of(last).is_none()
        || !has_served(state, slot, last)
        || state.has_undone_code(last)
    {
        return None;
    }
    let is_displaced = if must_leave(state, last) {
        awaits_dependencies(state, rollouts, service)
    } else {
        // A lost replica serves nothing, so it takes the new revision as soon as that can start.
        !state.can_act(&last.node) && has_unmet_dependency(state, service)
    };
    if is_displaced { Some(last) } else { None }
}

/// Earlier instances with the same spec count, because a successor may be displaced before it starts.
fn has_served(state: &State, slot: &SlotView<'_>, last: &Instance) -> bool {
    let past = slot.replica.into_iter().flat_map(|replica| &replica.past);
    let all = state.instances_of(&slot.id).map(Arc::as_ref).chain(past);
    all.filter(|instance| instance.spec_hash == last.spec_hash)
        .any(|instance| instance.status.was_ready() || instance.status.last_health_at.is_some())
}

/// Returns true if the slot's two outdated instances are a move that is in progress.
pub(crate) fn is_moving(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
) -> bool {
    let [old, new] = slot.outdated[..] else { return false };
    state.is_being_drained(&old.node)
        && !state.is_being_drained(&new.node)
        && old.status.state.is_ready()
        && !new.status.state.is_ready()
        && awaits_dependencies(state, rollouts, service)
}

/// Returns true if a dependency is not rolled out or its condition is unmet.
pub(crate) fn awaits_dependencies(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
) -> bool {
    !dependencies::are_rolled_out(rollouts, service.deployment, service.record, service.spec)
        || has_unmet_dependency(state, service)
}

fn has_unmet_dependency(state: &State, service: &Service<'_>) -> bool {
    dependencies::first_unmet(state, service.deployment, service.spec).is_some()
}
