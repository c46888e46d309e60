//! The commands that keep a replica where it is.
//!
//! A replica that only changes its node waits for its commands, unless the table of work says that
//! the drain ends them. A move that nothing requires waits as a drain does.
//!
//! Tested by `tests/testdata/62_drained_commands.txt`.

use crate::pass::service::Service;
use jaco_model::entity::{Instance, Run};
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, disruption_of};
use std::sync::Arc;

/// Returns the commands that are assigned to a replica's instance and have not ended.
pub(crate) fn commands_in<'a>(
    state: &'a State,
    instance: &Instance,
) -> impl Iterator<Item = &'a Run> {
    let active = state.active_runs_of(&instance.deployment).map(Arc::as_ref);
    active.filter(move |run| run.in_replica && run.instance.as_ref() == Some(&instance.id))
}

/// Returns a command that `disruption` waits for before it stops the instance.
pub(crate) fn command<'a>(
    state: &'a State,
    instance: &Instance,
    disruption: Disruption,
) -> Option<&'a Run> {
    if WorkKind::ReplicaCommand.outcome(disruption) != Outcome::Awaited {
        return None;
    }
    commands_in(state, instance).next()
}

/// Returns the disruption whose rules apply to a move of the instance.
pub(crate) fn kind_of_move(state: &State, instance: &Instance) -> Disruption {
    let node = state.nodes.get(&instance.node);
    node.and_then(|node| disruption_of(node)).unwrap_or(Disruption::Drain)
}

/// Returns true if the instance cannot move yet.
pub(crate) fn delays_move(state: &State, instance: &Instance) -> bool {
    command(state, instance, kind_of_move(state, instance)).is_some()
}

/// Gives a waiting reason to each slot whose next instance waits for a command.
pub(crate) fn explain(service: &mut Service<'_>) {
    for slot in &mut service.slots {
        if let Some(command) = slot.awaited_commands.first()
            && slot.current.is_none()
        {
            slot.waiting_reason = Some(awaits_command(command));
        }
    }
}

fn awaits_command(command: &Run) -> Fault {
    let id = &command.id;
    let fault = Fault::new(ErrorCode::InUse, format!("moves once its command {id} has ended"));
    fault.with_user(id).with("hint", format!("`jaco job cancel {id}` stops that command"))
}
