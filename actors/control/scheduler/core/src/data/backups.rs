//! Proposes the steps of backups, restores and moves that a time makes due.
//!
//! | at | step |
//! |---|---|
//! | a time of a group's schedule, or of a retry | start a backup, once the group has no operation |
//! | the `timeout` of a backup after its turn came, or its phase began | fail it |
//! | [`NODE_GRACE`] after an operation's node went down | fail it, unless it has switched |
//! | [`STOP_LIMIT`] after a restore began to stop the services | fail it |
//! | [`MOVE_NODE_GRACE`] after either node of a move went down | fail it, at once if its services have stopped |
//! | `max_downtime` after a move began to stop the services | fail it |
//! | the expiry of a retired copy, service or deployment | have it removed |
//!
//! Like schedules, these cost no pass and leave their deployments settled.
//!
//! Tested by `tests/testdata/70_backups.txt`, `74_backup_turns.txt` and `86_move_failures.txt`.

use crate::proposal_timer::timestamp;
use jaco_kit_core::{Mono, Now};
use jaco_model::command::{DataStep, Step};
use jaco_model::entity::{DataOperation, DataPhase, DataWork, MoveWork};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};
use jaco_queries::{backup_turn_since, next_backup_step};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Lets hours of work outlast a short partition. A restore that has stopped services gets none.
const NODE_GRACE: Millis = Millis::secs(30);

/// Lets the copying of a move outlast a reboot of either node.
const MOVE_NODE_GRACE: Millis = Millis::secs(600);

/// The time within which the services of a restore must stop.
const STOP_LIMIT: Millis = Millis::secs(1_800);

/// The longest sleep. Timers are monotonic, while cluster time slews and steps without notice.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Minimum time between two proposals, in case one had no effect.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The coming steps, and the timer for the earliest one.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The state that the steps follow from.
    state: Arc<State>,
    /// Sorted by the cluster time at which each is due.
    steps: Vec<(WallMs, DataStep)>,
    deadline: Option<Mono>,
    not_before: Mono,
    /// The state has a copy whose expiry depends on the readiness of its services.
    awaits_readiness: bool,
}

impl Backups {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Handles a new state. The reports of instances, which are most changes, usually cost nothing.
    pub(crate) fn update(&mut self, state: &Arc<State>, now: Now) {
        let old = std::mem::replace(&mut self.state, Arc::clone(state));
        if old.data_groups.ptr_eq(&state.data_groups)
            && old.data_operations.ptr_eq(&state.data_operations)
            && old.volume_copies.ptr_eq(&state.volume_copies)
            && old.standbys.ptr_eq(&state.standbys)
            && old.deployments.ptr_eq(&state.deployments)
            && old.deleted_deployments.ptr_eq(&state.deleted_deployments)
            && old.retired_deployments.ptr_eq(&state.retired_deployments)
            && old.replicas.ptr_eq(&state.replicas)
            && old.volumes.ptr_eq(&state.volumes)
            && old.nodes.ptr_eq(&state.nodes)
            && old.is_paused() == state.is_paused()
            && (old.instances.ptr_eq(&state.instances) || !self.awaits_readiness)
        {
            return;
        }
        self.awaits_readiness = state.volume_copies.values().any(|copy| copy.precedes_unclean_boot);
        self.steps = coming_steps(state);
        self.set_deadline(now);
    }

    /// Once the deadline has passed, returns at most `limit` steps that are due.
    pub(crate) fn fire(&mut self, now: Now, limit: usize) -> Vec<Step> {
        if self.deadline.is_none_or(|deadline| deadline > now.mono) {
            return Vec::new();
        }
        let at = timestamp(&self.state, now);
        let due = self.steps.iter().take_while(|(due, _)| *due <= at).take(limit);
        let steps: Vec<_> = due.map(|(_, change)| Step::Data { change: change.clone() }).collect();
        if !steps.is_empty() {
            self.not_before = now.mono.plus(RETRY_INTERVAL);
        }
        self.set_deadline(now);
        steps
    }

    fn set_deadline(&mut self, now: Now) {
        let at = timestamp(&self.state, now);
        self.deadline = self.steps.first().map(|(due, _)| {
            let wait = Duration::from_millis(due.0.saturating_sub(at.0));
            now.mono.plus(wait.min(CLOCK_CHECK_INTERVAL)).max(self.not_before)
        });
    }
}

fn coming_steps(state: &State) -> Vec<(WallMs, DataStep)> {
    let mut steps = Vec::new();
    let names: BTreeSet<_> = state.data_groups.keys().map(|key| &key.deployment).collect();
    for group in names.into_iter().flat_map(|name| state.groups_of(name)) {
        if state.open_operation(&group.key).is_none() {
            steps.extend(next_backup_step(state, &group));
        }
    }
    for operation in state.open_operations() {
        if let Some((at, fault)) = limit_of(state, operation) {
            steps.push((at, DataStep::Fail { operation: operation.id, fault }));
        }
    }
    if !state.is_paused() {
        for copy in state.volume_copies.values() {
            if let Some(at) = state.copy_expires_at(copy) {
                steps.push((at, DataStep::Expire(copy.key.clone())));
            }
        }
        steps.extend(expiries(state));
        for (key, retired) in &state.retired_deployments {
            steps.extend(retired.due_at().map(|at| (at, DataStep::ExpireDeployment(key.clone()))));
        }
    }
    steps.sort_by_key(|(at, _)| *at);
    steps
}

fn expiries(state: &State) -> impl Iterator<Item = (WallMs, DataStep)> {
    state.retired_services().filter_map(|(name, service, retired)| {
        let step = DataStep::ExpireService { deployment: name.clone(), service: service.clone() };
        Some((retired.expires_at()?, step))
    })
}

/// Returns the time at which an operation fails unless it gets further, and the error.
fn limit_of(state: &State, operation: &DataOperation) -> Option<(WallMs, Fault)> {
    let (grace, timeout) = match (&operation.work, operation.phase) {
        (_, DataPhase::Switched) => return None,
        (DataWork::Move(work), _) => return limit_of_move(state, operation, work),
        (_, DataPhase::Stopping) => {
            (Millis(0), Some((operation.changed_at.after(STOP_LIMIT), not_stopped())))
        }
        // The service is stopped, and may go on from its standby.
        (DataWork::Upgrade(_), DataPhase::Finishing) => (Millis(0), None),
        // Its duration depends on the size, and a user who waits for it can cancel it.
        (DataWork::Restore(_) | DataWork::Promote(_) | DataWork::Upgrade(_), _) => {
            (NODE_GRACE, None)
        }
        (DataWork::Backup(_), phase) => {
            let group = state.group(&operation.group)?;
            let limit = group.backup.as_ref()?.timeout;
            // The node limits the whole of a backup that has begun. This is for one that hangs.
            let since = match phase {
                DataPhase::Waiting => backup_turn_since(state, &group, operation),
                _ => Some(operation.changed_at),
            };
            (NODE_GRACE, since.map(|since| (since.after(limit), timed_out(phase, limit))))
        }
    };
    loss_of(state, &operation.node, grace).into_iter().chain(timeout).min_by_key(|(at, _)| *at)
}

fn limit_of_move(
    state: &State,
    operation: &DataOperation,
    work: &MoveWork,
) -> Option<(WallMs, Fault)> {
    let grace = if work.stopped_at.is_some() { Millis(0) } else { MOVE_NODE_GRACE };
    let nodes = [&work.source, &operation.node].into_iter();
    let losses = nodes.filter_map(|node| loss_of(state, node, grace));
    let timeout = work.stopped_at.map(|stopped_at| {
        let max_downtime = work.options.max_downtime;
        // Services that a user has stopped lose nothing by a longer wait.
        if state.group(&operation.group).is_some_and(|group| state.is_group_stopped(&group)) {
            let limit = max_downtime.max(STOP_LIMIT);
            let message = format!("it was still {} after {limit}", operation.phase.as_str());
            return (stopped_at.after(limit), Fault::new(ErrorCode::MoveFailed, message));
        }
        (stopped_at.after(max_downtime), downtime_over(operation.phase, max_downtime))
    });
    losses.chain(timeout).min_by_key(|(at, _)| *at)
}

/// Returns the time at which a node that is down fails an operation, and the error.
fn loss_of(state: &State, node: &NodeId, grace: Millis) -> Option<(WallMs, Fault)> {
    let down_since = state.nodes.get(node)?.down_since()?;
    Some((down_since.after(grace), node_down(state, node)))
}

fn downtime_over(phase: DataPhase, limit: Millis) -> Fault {
    let message = if phase == DataPhase::Stopping {
        format!("the services did not stop within {limit}")
    } else {
        format!("the last changes were not copied within {limit} after the stop began")
    };
    let fault = Fault::new(ErrorCode::DowntimeTooLong, message).with("limit", limit);
    fault.with("hint", "allow more with --max-downtime")
}

fn not_stopped() -> Fault {
    let message = format!("the services did not stop within {STOP_LIMIT}");
    Fault::new(ErrorCode::RestoreFailed, message)
}

fn timed_out(phase: DataPhase, limit: Millis) -> Fault {
    let message = format!("it was still {} after {limit}", phase.as_str());
    let fault = Fault::new(ErrorCode::DeadlineExceeded, message);
    fault.with("hint", "`x-jaco.backup.timeout` sets the limit")
}

fn node_down(state: &State, node: &NodeId) -> Fault {
    let host = host_of(state, node);
    Fault::new(ErrorCode::NodeLost, format!("{host} is down")).with_host(host)
}
