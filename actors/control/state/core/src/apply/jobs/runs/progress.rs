//! Keeps runs in step with the reports of their instances, and of their commands in replicas.

use super::{end, end_lost, history, new_run, store};
use crate::apply::deploy::schedule::not_found;
use crate::apply::{Tx, replay};
use crate::host_of;
use crate::rules::deploy::retirement::why_retired;
use jaco_model::command::{ExecReport, Reply};
use jaco_model::entity::{Desired, Drain, Instance, InstanceState, Run, RunState, Trigger};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, RunId};

/// Updates the run of an instance that is about to be stored. An instance that exists only for its
/// run is retired when that ends.
pub(in crate::apply) fn record_progress(tx: &mut Tx<'_>, instance: &mut Instance) {
    let active = tx.state.run_of(instance).filter(|run| !run.state.has_ended());
    let active = active.map(|run| Run::clone(run));
    let Some(mut run) = active.or_else(|| record_job(tx, instance)) else { return };
    let status = &instance.status;
    record_start(tx, &mut run, instance);
    if !status.state.has_ended() {
        run.fault = run.stop_cause().or(status.fault.as_ref()).cloned();
        return store(tx, run);
    }
    // The node's clock gives the duration, even if start and exit arrive in one report.
    run.finished_at = Some(status.since.max(run.started_at.unwrap_or(run.created_at)).min(tx.now));
    run.exit_code = status.exit_code;
    if status.state == InstanceState::Completed {
        end(tx, run, RunState::Succeeded, None);
    } else {
        end(
            tx,
            run,
            RunState::Failed,
            status.fault.clone().or_else(|| status.exit_code.map(exited)),
        );
    }
    if instance.run.is_some() {
        instance.desired = Desired::Stop;
    }
}

fn record_start(tx: &Tx<'_>, run: &mut Run, instance: &Instance) {
    let status = &instance.status;
    // A job reports `starting` before its start, and a start that fails has an exit code too.
    let is_up = matches!(status.state, InstanceState::Running | InstanceState::Degraded);
    if is_up || status.started_at.is_some() {
        let at = status.started_at.unwrap_or(tx.now).max(run.created_at).min(tx.now);
        (run.state, run.started_at) = (RunState::Running, run.started_at.or(Some(at)));
        run.attempts = status.restarts.saturating_add(1);
    }
}

/// Records the instances that a new revision has turned into jobs without replacing them.
pub(in crate::apply) fn record_new_jobs(tx: &mut Tx<'_>, name: &DeploymentName) {
    let state = tx.state.clone();
    let jobs = state.instances_in(name).filter(|instance| state.job_of(instance).is_some());
    for instance in jobs.filter(|instance| state.run_of(instance).is_none()) {
        record_progress(tx, &mut Instance::clone(instance));
    }
}

/// Builds the run of a job's instance that has work to do but no active run.
fn record_job(tx: &mut Tx<'_>, instance: &Instance) -> Option<Run> {
    let begins = match instance.status.state {
        InstanceState::Lost => {
            tx.state.run_of(instance).is_none() && !instance.status.has_completed()
        }
        state => !state.has_ended(),
    };
    if !begins || instance.run.is_some() || instance.desired == Desired::Stop {
        return None;
    }
    tx.state.job_of(instance)?;
    let record = tx.state.revision(&instance.deployment, instance.revision)?.clone();
    Some(Run {
        node: Some(instance.node.clone()),
        host: Some(host_of(tx.state, &instance.node).as_str().into()),
        instance: Some(instance.id.clone()),
        ..new_run(tx, &record, &instance.service, Trigger::Revision)
    })
}

/// Ends the runs of an instance that has left the state: its own, and the commands in it.
pub(in crate::apply) fn instance_ended(tx: &mut Tx<'_>, instance: &Instance) {
    let active = tx.state.active_runs_of(&instance.deployment);
    let runs = active.filter(|run| run.instance.as_ref() == Some(&instance.id));
    for mut run in runs.map(|run| Run::clone(run)).collect::<Vec<_>>() {
        if !run.in_replica {
            // The last report may be the first that has the start.
            record_start(tx, &mut run, instance);
        }
        let has_container = !run.in_replica && instance.status.container_id.is_some();
        let may_have_started = has_container || run.started_at.is_some();
        if instance.status.state != InstanceState::Stopped && may_have_started {
            end_lost(tx, run);
        } else {
            run.exit_code = if run.in_replica { None } else { instance.status.exit_code };
            let fault = Fault::new(ErrorCode::Stopped, stop_reason(tx, &run, instance));
            end(tx, run, RunState::Failed, Some(fault));
        }
    }
    let key = (instance.deployment.clone(), instance.service.clone());
    if tx.state.runs_of(&key).next().is_some() {
        history::prune(tx, &key);
    }
}

pub(in crate::apply) fn report_exec(
    tx: &mut Tx<'_>,
    node: &NodeId,
    id: &RunId,
    report: &ExecReport,
) -> Result<Reply, Fault> {
    let mut run = Run::clone(tx.state.runs.get(id).ok_or_else(|| not_found("run", id))?);
    if !run.in_replica || run.node.as_ref() != Some(node) {
        let message = format!("{id} is not assigned to node {node}, which reported it");
        return Err(Fault::new(ErrorCode::Forbidden, message));
    }
    match report {
        ExecReport::Created { exec_id } => {
            if run.state.has_ended() || run.exec_id.as_ref().is_some_and(|known| known != exec_id) {
                return Err(Fault::new(ErrorCode::Conflict, format!("{id} must not start again")));
            }
            (run.state, run.attempts, run.exec_id) = (RunState::Running, 1, Some(exec_id.clone()));
            run.started_at = run.started_at.or(Some(tx.now));
            store(tx, run);
        }
        ExecReport::Ended { .. } if run.state.has_ended() => {}
        ExecReport::Ended { exit_code, fault } => {
            // A program may answer SIGTERM with exit code 0.
            let was_cut_short = fault.is_some() && !tx.state.predates(replay::CAUSES_OF_ENDS);
            let result = match exit_code {
                Some(0) if was_cut_short => RunState::Failed,
                Some(0) => RunState::Succeeded,
                None if run.exec_id.is_some() => RunState::Unknown,
                Some(_) | None => RunState::Failed,
            };
            let mut fault =
                fault.clone().or_else(|| exit_code.filter(|code| *code != 0).map(exited));
            let replica = run.instance.as_ref().and_then(|id| tx.state.instances.get(id));
            if let Some(fault) = &mut fault
                && let Some(replica) = replica.filter(|replica| replica.desired == Desired::Stop)
            {
                fault.message = format!("{}; {}", fault.message, stop_reason(tx, &run, replica));
            }
            end(tx, Run { exit_code: *exit_code, ..run }, result, fault);
        }
    }
    Ok(Reply::Done)
}

/// Explains the end of a run that nobody has canceled, but whose instance is stopped.
fn stop_reason(tx: &Tx<'_>, run: &Run, instance: &Instance) -> String {
    if let Some(node) = tx.state.nodes.get(&instance.node)
        && node.drain == Some(Drain::Stop)
    {
        return format!("{} is drained by force", node.name);
    }
    if run.in_replica {
        return "its replica was replaced or stopped".to_owned();
    }
    let has_known_cause = instance.desired == Desired::Stop && instance.run.is_none();
    match instance.status.exit_code {
        Some(code) if instance.status.restarts > 0 => {
            format!("it was stopped after {} attempts, the last with code {code}", run.attempts)
        }
        _ if has_known_cause => {
            format!("its container was stopped: {}", why_retired(tx.state, instance))
        }
        _ => "its container was stopped".to_owned(),
    }
}

fn exited(code: i64) -> Fault {
    Fault::new(ErrorCode::ContainerExited, format!("exited with code {code}"))
        .with("exit_code", code)
}
