//! Runs: starts those that wait, and stops those that must not go on.
//!
//! | run | step |
//! |---|---|
//! | waits, and can start | place it, or assign it to a replica |
//! | waits, and cannot start, or is scheduled and lacks a dependency | explain why |
//! | is scheduled, cannot have started, and its node is silent or down | move it, if it can go elsewhere |
//! | cannot have started by its starting deadline | stop it as missed |
//! | is past its `active_deadline`, or on a node that is drained by force | stop it |
//! | may have started on a down node | none, unless it was canceled: then it is given up |
//!
//! A lost run is never repeated here. Only the slot of a job does that.
//!
//! Tested by `tests/testdata/60_runs.txt` to `63_silent_nodes.txt`.

mod dependencies;
mod placement;
mod replicas;

use crate::cluster::node_status::cancels;
use crate::data::deploy_backups;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::Placer;
use crate::pass::revisit::Revisit;
use crate::pass::snapshot::Snapshot;
use jaco_model::command::{RunStep, Step};
use jaco_model::entity::{Deployment, Instance, Node, Run, Trigger};
use jaco_model::spec::Concurrency;
use jaco_model::work::WorkKind;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use jaco_state::State;

/// Time that a node which was down gets to report that its runs have ended in time.
const REPORT_TIME: Millis = Millis::secs(10);

/// Takes the next step for each run of a deployment that has not ended.
pub(crate) fn reconcile<'a>(
    snapshot: Snapshot<'a>,
    deployment: &'a Deployment,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    for run in snapshot.state.active_runs_of(&deployment.name) {
        if decisions.steps_left() == 0 {
            return revisit.mark_unsettled();
        }
        if run.instance.is_none() {
            start(snapshot, deployment, run, placer, decisions, revisit);
        } else if let Some(cause) = cause_to_abort(snapshot.state, run, revisit) {
            decisions.abort_run(&run.id, cause);
        } else if should_move(snapshot, run) {
            revisit.mark_contending();
            let rollouts = decisions.rollouts();
            if let Some(change) = moving_step(snapshot, deployment, run, placer, rollouts) {
                decisions.push(Step::Run { change });
            }
        }
    }
}

/// Stops the runs of a deleted deployment, other than those in slots. Returns true if none is left.
pub(crate) fn remove_all(
    state: &State,
    name: &DeploymentName,
    decisions: &mut Decisions<'_>,
) -> bool {
    let mut is_empty = true;
    for run in state.active_runs_of(name).filter(|run| run.trigger != Trigger::Revision) {
        is_empty = false;
        if run.stop_cause().is_none() || state.lost_instance(run).is_some() {
            decisions.abort_run(&run.id, deployment_deleted());
        }
    }
    for instance in state.instances_in(name).filter(|instance| instance.run.is_some()) {
        is_empty = false;
        let has_ended = state.run_of(instance).is_none_or(|run| run.state.has_ended());
        if has_ended && !state.is_alive(&instance.node) {
            decisions.retire(instance);
        }
    }
    is_empty
}

fn start<'a>(
    snapshot: Snapshot<'a>,
    deployment: &'a Deployment,
    run: &Run,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    if let Some(start_by) = run.start_by {
        if snapshot.timestamp() > start_by {
            return decisions.abort_run(&run.id, missed(run));
        }
        revisit.at_cluster_time(WallMs(start_by.0.saturating_add(1)));
    }
    let waiting = match starting_step(snapshot, deployment, run, placer, decisions.rollouts()) {
        Ok(change) => return decisions.push(Step::Run { change }),
        Err(waiting) => waiting,
    };
    revisit.mark_contending();
    if run.fault.as_ref() != Some(&waiting) {
        decisions.push(Step::Run { change: RunStep::Explain { run: run.id.clone(), waiting } });
    }
}

/// Returns the step that starts a run, or the reason why it waits.
fn starting_step<'a>(
    snapshot: Snapshot<'a>,
    deployment: &'a Deployment,
    run: &Run,
    placer: &mut Placer<'a>,
    rollouts: &Rollouts<'_>,
) -> Result<RunStep, Fault> {
    check_earlier_stopped(snapshot.state, run)?;
    snapshot.state.check_run_not_moving(run)?;
    if run.in_replica {
        let replica = replicas::select(snapshot, run)?;
        return Ok(RunStep::Assign { run: run.id.clone(), instance: replica.id.clone() });
    }
    dependencies::check_new_container(snapshot.state, run)?;
    placement::place(snapshot, rollouts, deployment, run, placer)
}

/// Fails while a run that this one replaces has not stopped.
fn check_earlier_stopped(state: &State, run: &Run) -> Result<(), Fault> {
    let Some(key) = run.schedule() else { return Ok(()) };
    if state.schedule_spec(&key).is_some_and(|schedule| schedule.concurrency == Concurrency::Allow)
    {
        return Ok(());
    }
    let mut earlier = state.runs_of_schedule(&key).take_while(|other| other.number < run.number);
    match earlier.find(|other| !other.state.has_ended()) {
        Some(earlier) => Err(awaits_earlier(earlier)),
        None => Ok(()),
    }
}

/// Returns true for a run that may move, on a node that is not about to start it.
fn should_move(snapshot: Snapshot<'_>, run: &Run) -> bool {
    run.node.as_ref().is_some_and(|node| !snapshot.is_responsive(node))
        && snapshot.state.is_movable(run)
}

/// Returns the step that gives a run to a responsive node, if there is one for it.
fn moving_step<'a>(
    snapshot: Snapshot<'a>,
    deployment: &'a Deployment,
    run: &Run,
    placer: &mut Placer<'a>,
    rollouts: &Rollouts<'_>,
) -> Option<RunStep> {
    if !run.in_replica {
        dependencies::check_new_container(snapshot.state, run).ok()?;
        return placement::move_elsewhere(snapshot, rollouts, deployment, run, placer);
    }
    let replica = replicas::select(snapshot, run).ok()?;
    if !snapshot.is_responsive(&replica.node) {
        return None;
    }
    Some(RunStep::Reassign { run: run.id.clone(), instance: replica.id.clone() })
}

/// Returns the reason why a run that has an instance must not go on.
fn cause_to_abort(state: &State, run: &Run, revisit: &mut Revisit) -> Option<Fault> {
    let is_lost = state.lost_instance(run).is_some();
    if let Some(cause) = run.stop_cause() {
        let is_given_up = is_lost && cause.code == ErrorCode::RunCanceled;
        return if is_given_up { Some(cause.clone()) } else { None };
    }
    if is_lost && starting_deadline(state, run).is_none() {
        return None;
    }
    let instance = state.instances.get(run.instance.as_ref()?)?;
    let node = state.nodes.get(&instance.node)?;
    let kind =
        if run.in_replica { WorkKind::ReplicaCommand } else { state.instance_work(instance).kind };
    // `jobs::cancel_drained` does this for the instances of slots.
    if run.trigger != Trigger::Revision && cancels(node, kind) {
        return Some(drained_by_force(node));
    }
    passed_deadline(state, run, instance, node, revisit)
}

/// Returns the error for a deadline that has passed, and schedules a visit for one that has not.
fn passed_deadline(
    state: &State,
    run: &Run,
    instance: &Instance,
    node: &Node,
    revisit: &mut Revisit,
) -> Option<Fault> {
    let began = run.started_at.unwrap_or(run.created_at.max(instance.created_at));
    let reported_by = match node.liveness_since {
        Some(returned) if returned > began => returned.0.saturating_add(REPORT_TIME.0),
        Some(_) | None => 0,
    };
    let delay = match run.started_at {
        Some(_) => Millis(0),
        None => deploy_backups::possible_delay(state, instance),
    };
    let due = |time: WallMs, after: Millis| time.after(after).after(delay).max(WallMs(reported_by));
    if let Some(start_by) = starting_deadline(state, run)
        && !revisit.wait_until_cluster_time(due(start_by, Millis(1)))
    {
        return Some(missed(run));
    }
    if let Some(limit) = run.active_deadline
        && !revisit.wait_until_cluster_time(due(began, limit))
    {
        return Some(deadline_exceeded(limit));
    }
    None
}

/// Returns the starting deadline of a run that cannot have started.
fn starting_deadline(state: &State, run: &Run) -> Option<WallMs> {
    let start_by = run.start_by?;
    if state.may_have_started(run) { None } else { Some(start_by) }
}

fn deployment_deleted() -> Fault {
    Fault::new(ErrorCode::RunCanceled, "its deployment is deleted")
}

fn awaits_earlier(earlier: &Run) -> Fault {
    let message = format!("waits until {} has stopped", earlier.id);
    Fault::new(ErrorCode::InUse, message).with_user(&earlier.id)
}

fn drained_by_force(node: &Node) -> Fault {
    Fault::new(ErrorCode::RunCanceled, format!("{} is drained by force", node.name))
}

fn deadline_exceeded(limit: Millis) -> Fault {
    let message = format!("it did not end within its deadline of {limit}");
    Fault::new(ErrorCode::DeadlineExceeded, message)
}

/// Builds the error of a run that has waited until its starting deadline.
fn missed(run: &Run) -> Fault {
    let message = "it could not start before its deadline";
    let Some(reason) = run.fault.clone() else { return Fault::new(ErrorCode::RunMissed, message) };
    Fault {
        code: ErrorCode::RunMissed,
        message: format!("{message}: {}", reason.message),
        ..reason
    }
}
