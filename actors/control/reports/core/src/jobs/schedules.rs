//! The state that is shown for a run, and the problem that is shown for a schedule.

use jaco_model::entity::{Run, RunState, ScheduleKey};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, host_of, with_node_reasons};
use std::sync::Arc;

/// Returns the newest record of a schedule.
pub fn last_run<'a>(state: &'a State, key: &ScheduleKey) -> Option<&'a Arc<Run>> {
    state.runs_of_schedule(key).next_back()
}

/// Returns the problem to show for a schedule: that of [`schedule_failure`], led by the
/// reason why a run waits, since no better result can come before that run starts.
pub fn schedule_problem(state: &State, key: &ScheduleKey) -> Option<Fault> {
    let failure = schedule_failure(state, key)?;
    let Some(wait) = state.runs_of_schedule(key).find_map(|run| wait_of(state, key, run)) else {
        return Some(failure);
    };
    if failure.code == ErrorCode::RunCanceled {
        return Some(wait);
    }
    let message = format!("{}; also, {}", wait.message, failure.message);
    Some(Fault { message, ..wait })
}

/// Returns the reason why a run of a schedule does not start.
fn wait_of(state: &State, key: &ScheduleKey, run: &Run) -> Option<Fault> {
    let (shown, cause) = shown_run(state, run);
    if shown != RunState::Pending || run.stop_cause().is_some() {
        return None;
    }
    let cause = cause?;
    let message = format!("run {} of {key} waits: {}", run.id, cause.message);
    Some(Fault { message, ..cause }.with_schedule(key).with_run(&run.id))
}

/// Returns an error if the latest result of a schedule is no success, or if its last two times
/// were skipped. One run that the next has replaced is no result, but two in a row are: the job
/// no longer ends in time. A run that `jaco stop` has canceled is no result either.
pub fn schedule_failure(state: &State, key: &ScheduleKey) -> Option<Fault> {
    let mut follows_skip = false;
    let mut replaced = None;
    for run in state.runs_of_schedule(key).rev() {
        let (shown, cause) = shown_run(state, run);
        if is_canceled_by_stop(run) {
            continue;
        }
        let is_replaced = run.stop_cause().is_some_and(Fault::is_replaced_by_next_run);
        if shown == RunState::Failed && is_replaced {
            if replaced.is_some() || keeps_one_run(state, key) {
                return Some(never_ends(key, replaced.unwrap_or(run)));
            }
            replaced = Some(run);
            continue;
        }
        let result = match shown {
            RunState::Succeeded => return None,
            RunState::Failed => "has failed",
            RunState::Missed => "was missed",
            RunState::Unknown => "has an unknown result",
            RunState::Skipped if follows_skip => "and the next one were skipped",
            RunState::Skipped | RunState::Pending | RunState::Running => {
                follows_skip = shown == RunState::Skipped;
                continue;
            }
        };
        let cause = cause.unwrap_or_else(|| Fault::new(ErrorCode::ContainerExited, "no details"));
        let message = format!("run {} of {key} {result}: {}", run.id, cause.message);
        return Some(Fault { message, ..cause }.with_schedule(key).with_run(&run.id));
    }
    None
}

/// Returns true if the history of a schedule is too short to show two runs in a row.
fn keeps_one_run(state: &State, key: &ScheduleKey) -> bool {
    state.job(&key.deployment, &key.service).is_some_and(|job| job.history < 2)
}

fn is_canceled_by_stop(run: &Run) -> bool {
    run.stop_cause().is_some_and(Fault::is_canceled_by_stop)
}

fn never_ends(key: &ScheduleKey, run: &Run) -> Fault {
    let id = &run.id;
    let message = format!(
        "the runs of {key} do not end before the next one replaces them; the last was {id}"
    );
    let hint = format!(
        "`jaco job logs {id}` shows how far it got; if it needs more time, give it a longer \
         interval or `concurrency: forbid`"
    );
    let fault = Fault::new(ErrorCode::DeadlineExceeded, message).with("hint", hint);
    fault.with_schedule(key).with_run(id)
}

/// Returns the state and error to display. A run is unknown while its node cannot report.
pub fn shown_run(state: &State, run: &Run) -> (RunState, Option<Fault>) {
    let Some(instance) = state.lost_instance(run) else {
        return (run.state, run.fault.as_ref().map(with_node_reasons));
    };
    let host = host_of(state, &instance.node);
    let message = format!("{host} does not report, and the run may still go on there");
    let hint = format!("bring {host} back, or give the run up with `jaco job cancel {}`", run.id);
    let fault = Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint);
    (RunState::Unknown, Some(fault))
}
