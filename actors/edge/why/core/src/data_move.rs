//! The links about moves of services with their data, and the choice of the moves that users see.
//!
//! A move breaks a link only while it keeps services stopped or lacks a node. One that has failed
//! is a fact of the past, and only a warning.
//!
//! Tested by `tests/testdata/moves.txt`.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::replica::in_progress;
use crate::subject::Subject;
use jaco_model::entity::{DataOperation, DataPhase, MoveWork};
use jaco_model::{ByteSize, ErrorCode, Fault, Millis, NodeId, ReplicaId};
use jaco_state::State;
use jaco_views::WhyView;

/// The name of the step.
pub(crate) const STEP: &str = "move";

/// A move or promotion that has failed is shown for this long.
const FAILURE_SHOWN_FOR: Millis = Millis::secs(3_600);

/// Returns the moves in progress, and the recent failures that no later move has followed.
pub fn shown_moves(state: &State) -> impl Iterator<Item = &DataOperation> {
    let has_successor = |failed: &DataOperation| {
        all_moves(state).any(|other| other.group == failed.group && other.id > failed.id)
    };
    all_moves(state).filter(move |operation| {
        !operation.phase.has_ended()
            || (has_just_failed(state, operation) && !has_successor(operation))
    })
}

fn all_moves(state: &State) -> impl Iterator<Item = &DataOperation> {
    let operations = state.data_operations.values().map(AsRef::as_ref);
    operations.filter(|operation: &&DataOperation| operation.as_move().is_some())
}

/// An operation that a user has canceled needs no attention.
pub(crate) fn has_just_failed(state: &State, operation: &DataOperation) -> bool {
    let age = state.cluster_time().0.saturating_sub(operation.changed_at.0);
    let is_failure = |fault: &Fault| fault.code != ErrorCode::RunCanceled;
    age <= FAILURE_SHOWN_FOR.0 && operation.fault.as_ref().is_some_and(is_failure)
}

/// Appends the moves that concern `subject` to its explanation. They come last, so that they do not
/// hide a failure of a service.
pub(crate) fn with_links(cx: Context<'_>, subject: &Subject, view: WhyView) -> WhyView {
    let summary = view.summary.clone();
    let mut chain = Chain::of(view);
    for operation in shown_moves(cx.state) {
        if let Some(work) = operation.as_move()
            && needs_link(cx.state, subject, operation)
        {
            let link = match &operation.fault {
                Some(fault) => Ok(past_failure(cx, operation, work, fault)),
                None => link(cx, operation, work),
            };
            chain.add_since(STEP, "state", Some(operation.changed_at), link);
            chain.warn_if(operation.fault.is_some());
        }
    }
    chain.end(summary)
}

/// Describes a move that has failed, with its age and the way to try again.
fn past_failure(
    cx: Context<'_>,
    operation: &DataOperation,
    work: &MoveWork,
    fault: &Fault,
) -> String {
    let minutes = cx.observed.now.0.saturating_sub(operation.changed_at.0) / 60_000;
    let age = if minutes == 0 { "less than a minute".to_owned() } else { format!("{minutes}m") };
    format!(
        "the move of {} from {} to {} failed {age} ago with {}: {}; {}",
        operation.group,
        cx.host(&work.source),
        cx.host(&operation.node),
        fault.code,
        fault.message,
        way_after_failure(cx, operation, fault)
    )
}

/// A replica or service that a move keeps stopped has its link already.
fn needs_link(state: &State, subject: &Subject, operation: &DataOperation) -> bool {
    let key = &operation.group;
    let is_locking = state.restore_locking_group(key).is_some_and(|lock| lock.id == operation.id);
    match subject {
        Subject::Node(node) => operation.involves(node),
        Subject::Deployment(name) => key.deployment == *name && !is_locking,
        Subject::Replica(slot) => !is_locking && moves_slot(state, operation, &slot.replica),
        _ => false,
    }
}

fn moves_slot(state: &State, operation: &DataOperation, id: &ReplicaId) -> bool {
    let Some(replica) = state.replicas.get(id) else { return false };
    let group = state.find_group(&replica.deployment, &replica.service, Some(&replica.slot));
    group.is_ok_and(|group| group.key == operation.group)
}

/// Explains a move in any phase but `succeeded`.
pub(crate) fn link(cx: Context<'_>, operation: &DataOperation, work: &MoveWork) -> Link {
    let key = &operation.group;
    let source = cx.host(&work.source);
    let mut route = format!("from {source} to {}", cx.host(&operation.node));
    if cx.state.is_preventive_switchover(operation) {
        route += &format!(" (because {source} keeps going down)");
    }
    if let Some(fault) = &operation.fault {
        let detail = format!("the move of {key} {route} has failed: {}", fault.message);
        return broken(fault.code, detail, way_after_failure(cx, operation, fault));
    }
    let detail = format!("{key} is moving {route}: {}", activity(cx, operation, work));
    let cancel = cx.state.cancel_command(operation);
    let cancel = cancel.map(|command| format!("; `{command}` ends the move")).unwrap_or_default();
    if let Some(node) = missing_node(cx.state, operation, work) {
        let host = cx.host(node);
        let detail = format!("{key} is moving {route}, but {host} is down");
        return broken(ErrorCode::NodeLost, detail, format!("bring {host} back{cancel}"));
    }
    if is_overdue(cx, operation) {
        let limit = work.options.max_downtime;
        let detail = format!("{detail}, and the stop has lasted longer than {limit}");
        let fix = format!("see `jaco why node {}`{cancel}", cx.host(acting_node(operation, work)));
        return broken(ErrorCode::DowntimeTooLong, detail, fix);
    }
    if operation.phase < DataPhase::Stopping {
        return Ok(detail);
    }
    let link = in_progress("moving", detail, &key.deployment);
    Err(BrokenLink { fix: link.fix + &cancel, ..link })
}

/// Returns true for a move that has kept its services stopped for longer than its user allows.
pub(crate) fn is_overdue(cx: Context<'_>, operation: &DataOperation) -> bool {
    let Some(work) = operation.as_move() else { return false };
    let Some(stopped_at) = work.stopped_at else { return false };
    let is_late = cx.observed.now.0.saturating_sub(stopped_at.0) > work.options.max_downtime.0;
    is_late
        && cx.state.group(&operation.group).is_some_and(|group| !cx.state.is_group_stopped(&group))
}

fn activity(cx: Context<'_>, operation: &DataOperation, work: &MoveWork) -> String {
    if let Some(cause) = cx.state.move_wait(operation) {
        return format!("it waits for {cause}");
    }
    match (operation.phase, work.estimate) {
        (DataPhase::Waiting, _) => "its files are being listed".to_owned(),
        (DataPhase::Filling, None) => "its files are being copied".to_owned(),
        (DataPhase::Filling, Some(estimate)) => {
            format!("{} are copied, and its services stop next", ByteSize(estimate.size))
        }
        (DataPhase::Stopping, _) => "its services are stopping".to_owned(),
        (DataPhase::Finishing, _) => "the last changes are being sent".to_owned(),
        _ => format!("{} switches to the copied data", cx.host(&operation.node)),
    }
}

/// Returns a node that is down although the move needs it. After the switch it needs only the new one.
fn missing_node<'a>(
    state: &State,
    operation: &'a DataOperation,
    work: &'a MoveWork,
) -> Option<&'a NodeId> {
    if !state.is_alive(&operation.node) {
        return Some(&operation.node);
    }
    if operation.phase < DataPhase::Switched && !state.is_alive(&work.source) {
        return Some(&work.source);
    }
    None
}

/// Returns the node that has to report the end of the current phase.
fn acting_node<'a>(operation: &'a DataOperation, work: &'a MoveWork) -> &'a NodeId {
    if operation.phase == DataPhase::Stopping { &work.source } else { &operation.node }
}

fn way_after_failure(cx: Context<'_>, operation: &DataOperation, fault: &Fault) -> String {
    let remedy = crate::backup::remedy(fault);
    let command = cx.state.move_command(&operation.group);
    if cx.state.nodes.contains_key(&operation.node) {
        return format!("{remedy}; `{command} --to {}` then tries again", cx.host(&operation.node));
    }
    remedy.to_owned()
}
