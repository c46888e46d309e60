//! Starts the move of a group away from a flapping node, and gives up one that gets nowhere.
//!
//! Tested by `tests/scheduler/standbys/bad_days.rs`.

use crate::data::move_room;
use crate::pass::revisit::{Revisit, SILENCE_CHECK_INTERVAL};
use crate::pass::snapshot::Snapshot;
use jaco_model::command::{DataStep, StandbyStep};
use jaco_model::entity::DataPhase;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_state::{DataGroup, State, host_of};

/// The standby is not refreshed during the move, and must stay young enough for `auto`, because a
/// flapping node often fails for good.
const FILLING_MAX: Millis = Millis::secs(40);

pub(super) fn step_to_start(
    snapshot: Snapshot<'_>,
    group: &DataGroup,
    revisit: &mut Revisit,
) -> Option<StandbyStep> {
    let state = snapshot.state;
    let now = snapshot.timestamp();
    let source = state.nodes.get(group.node.as_ref()?)?;
    if source.steadiness.damped_until(now).is_none() || !group.standby.as_ref()?.fails_over() {
        return None;
    }
    // The move of another deployment may have the turn.
    revisit.mark_contending();
    let new = state.due_switchover(group, now)?;
    if !snapshot.is_responsive(&source.id) || !snapshot.is_responsive(&new.node) {
        revisit.after(SILENCE_CHECK_INTERVAL);
        return None;
    }
    jaco_queries::check_move_unblocked(state, group).ok()?;
    move_room::check_move(state, group, state.nodes.get(&new.node)?, &[]).ok()?;
    Some(StandbyStep::SwitchOver)
}

pub(super) fn step_to_give_up(
    state: &State,
    group: &DataGroup,
    revisit: &mut Revisit,
) -> Option<DataStep> {
    let operation = state.open_operation(&group.key)?;
    if !state.is_preventive_switchover(operation)
        || operation.phase >= DataPhase::Stopping
        || revisit.wait_until_cluster_time(operation.created_at.after(FILLING_MAX))
    {
        return None;
    }
    let host = host_of(state, &operation.as_move()?.source);
    let message = format!(
        "JACO began it because {host} keeps going down, but it was not ready within {FILLING_MAX}"
    );
    let hint = format!(
        "run `{}`, which waits longer; or switch {host} off, and the standby takes over",
        state.move_command(&group.key)
    );
    let fault = Fault::new(ErrorCode::MoveFailed, message).with_host(host).with("hint", hint);
    Some(DataStep::Fail { operation: operation.id, fault })
}
