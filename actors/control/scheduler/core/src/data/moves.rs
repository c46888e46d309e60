//! Moves of data groups: lets their services stop once nothing is in the way, and lets the last pass
//! begin once they have stopped.
//!
//! `restores.rs` stops the services, `move_room.rs` keeps their room on the new node, and `backups.rs`
//! has the limits for a node that is down and for the downtime.
//!
//! Tested by `tests/testdata/84_moves.txt` to `87_drains_with_data.txt`, and `tests/scheduler/data.rs`.

use crate::data::move_room;
use crate::pass::decisions::Decisions;
use crate::pass::revisit::{Revisit, SILENCE_CHECK_INTERVAL};
use crate::pass::snapshot::Snapshot;
use jaco_model::command::{DataStep, Step};
use jaco_model::entity::{DataOperation, DataPhase, MoveWork};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, WallMs};
use jaco_queries::check_move_unblocked;
use jaco_state::{MoveWait, RestoreLock, State, host_of};

/// The time for which a move whose copies are close waits for other work that can end by itself.
const WAIT_LIMIT: Millis = Millis::secs(600);

/// Takes the next step for each move of a deployment whose services still run.
pub(crate) fn reconcile(
    snapshot: Snapshot<'_>,
    name: &DeploymentName,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    for (operation, work) in snapshot.state.unswitched_moves() {
        if operation.group.deployment != *name || operation.phase != DataPhase::Filling {
            continue;
        }
        if let Some(change) = step_before_stop(snapshot, operation, work, revisit) {
            decisions.push(Step::Data { change });
        }
    }
}

fn step_before_stop(
    snapshot: Snapshot<'_>,
    operation: &DataOperation,
    work: &MoveWork,
    revisit: &mut Revisit,
) -> Option<DataStep> {
    let state = snapshot.state;
    let close_at = work.close_at?;
    // Any change may end the wait, also one of a node or of another deployment.
    revisit.mark_contending();
    let nodes = [&work.source, &operation.node];
    if !nodes.into_iter().all(|node| state.is_alive(node)) {
        return None;
    }
    let fail = |fault| Some(DataStep::Fail { operation: operation.id, fault });
    if let Some(group) = state.group(&operation.group)
        && let Err(blocker) = check_move_unblocked(state, &group)
    {
        return fail(blocker);
    }
    let silent = nodes.into_iter().find(|node| snapshot.silent.contains(node));
    if silent.is_some() {
        revisit.after(SILENCE_CHECK_INTERVAL);
    }
    let silence = silent.map(|node| MoveWait::Node { host: host_of(state, node) });
    if let Some(wait) = state.move_wait(operation).or(silence) {
        let limit = WallMs(close_at.0.saturating_add(WAIT_LIMIT.0));
        if revisit.wait_until_cluster_time(limit) {
            return None;
        }
        return fail(waited_in_vain(&wait));
    }
    match move_room::check_again(snapshot, operation) {
        Ok(()) => Some(DataStep::Stop { operation: operation.id }),
        Err(fault) => fail(fault),
    }
}

fn waited_in_vain(wait: &MoveWait) -> Fault {
    let message = format!("it has waited for {wait} for {WAIT_LIMIT}");
    let fault = Fault::new(ErrorCode::MoveFailed, message);
    fault.with("hint", "nothing was stopped; start the move again once that is over")
}

/// Returns the next step of a move or an upgrade that has begun to stop its services on `source`.
pub(crate) fn step_while_locked(
    state: &State,
    lock: &RestoreLock<'_>,
    source: &NodeId,
) -> Option<DataStep> {
    let operation = lock.operation.id;
    if lock.operation.phase >= DataPhase::Switched {
        return None;
    }
    // Without the report of its stop, a container may still write.
    let mut instances = lock.instances().into_iter();
    if let Some(lost) = instances.find(|own| own.node == *source && lock.is_lost(own)) {
        let host = host_of(state, source);
        let message = format!("{host} does not report the stop of {}", lost.id.replica);
        let fault = Fault::new(ErrorCode::NodeLost, message).with_host(host);
        return Some(DataStep::Fail { operation, fault });
    }
    if lock.operation.phase == DataPhase::Stopping && lock.has_source_stopped() {
        return Some(DataStep::Finish { operation });
    }
    None
}
