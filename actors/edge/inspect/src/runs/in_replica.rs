//! Runs the command of a schedule in a replica, at most once.
//!
//! The command is prepared first, and starts only once the state holds the engine's id of it. A
//! daemon that finds an id which it has not prepared only waits for that command.

use super::log_of;
use futures_util::future::BoxFuture;
use jaco_content::Cluster;
use jaco_model::command::{Command, ExecReport};
use jaco_model::entity::Run;
use jaco_model::exit::Exit;
use jaco_model::{ErrorCode, Fault, NodeId, RunId};
use jaco_runtime::process::ProcessSpec;
use jaco_runtime::{BackgroundExec, DriverHandle, ExecEnd, ExecResult, engine_unavailable};
use jaco_runtime_core::PrivateValues;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// A daemon that has just started may have no connection to its engine yet.
const ENGINE_WITHIN: Duration = Duration::from_secs(10);
/// The grace period of a command whose replica has left the state.
const DEFAULT_GRACE: Duration = Duration::from_secs(10);

/// The report for a run that was stopped before its command started.
const NOT_RUN: ExecReport = ExecReport::Ended { exit_code: None, fault: None };

/// Returns once the state shows that the run has ended.
pub(super) async fn carry_out(
    cluster: &impl Cluster,
    driver: &DriverHandle,
    me: NodeId,
    run: Arc<Run>,
) -> RunId {
    let (container, grace) = container_and_grace(&cluster.states().borrow(), &run);
    let mut prepared = None;
    if run.exec_id.is_none() && run.stop_cause().is_none() {
        let report = match prepare(driver, &container, &run).await {
            Ok(exec_id) => ExecReport::Created { exec_id: prepared.insert(exec_id).clone() },
            Err(fault) => ExecReport::Ended { exit_code: None, fault: Some(fault) },
        };
        let report = without_arguments(report, &run);
        report_until(cluster, &me, &run.id, report, |run| run.exec_id.is_some()).await;
    }
    let current = cluster.states().borrow().runs.get(&run.id).cloned();
    let Some(current) = current else { return run.id.clone() };
    let Some(exec) = &current.exec_id else {
        report_until(cluster, &me, &run.id, NOT_RUN, |_| false).await;
        return run.id.clone();
    };
    let command = BackgroundExec::new(driver, &container, exec);
    let started =
        if prepared.as_ref() == Some(exec) { start(&command, &current).await } else { Ok(()) };
    let ended = match started {
        Ok(()) => {
            let result = command.wait_for_end(until_stopped(cluster, &run.id), grace).await;
            report_of(driver, &container, result).await
        }
        Err(report) => report,
    };
    if let Some(log) = log_of(&current) {
        driver.keep_command_log(&current, log).await;
    }
    report_until(cluster, &me, &run.id, without_arguments(ended, &run), |_| false).await;
    command.forget();
    run.id.clone()
}

/// Returns the id of the replica's container, which is empty without one, and its grace period.
fn container_and_grace(state: &State, run: &Run) -> (String, Duration) {
    let replica = run.instance.as_ref().and_then(|id| state.instances.get(id));
    let container = replica.and_then(|replica| replica.status.container_id.clone());
    let service = replica.and_then(|replica| state.spec_of(replica));
    let grace = service.map_or(DEFAULT_GRACE, |service| service.container.stop_grace_period.std());
    (container.unwrap_or_default(), grace)
}

/// Returns the engine's id of the command.
async fn prepare(driver: &DriverHandle, container: &str, run: &Run) -> Result<String, Fault> {
    if container.is_empty() {
        return Err(Fault::new(ErrorCode::NotFound, "its replica has no container"));
    }
    let connected = async {
        loop {
            match driver.engine() {
                Some(engine) => return engine,
                None => sleep(ENGINE_WITHIN / 100).await,
            }
        }
    };
    let engine = timeout(ENGINE_WITHIN, connected).await.map_err(|_| engine_unavailable())?;
    let command = run.options.command.clone().unwrap_or_default();
    let user = run.options.user.clone();
    engine.until_unlocked(container).await;
    // The engine does not even prepare a command in a paused container.
    let _permit = driver.between_pauses(container).await;
    let spec = ProcessSpec { command, user, ..ProcessSpec::default() };
    engine.create_exec(container, spec).await.map_err(|fault| {
        let message = format!("cannot start the command in the replica: {}", fault.reason);
        Fault::new(ErrorCode::DockerError, message).with_engine_operation(fault.op)
    })
}

/// Starts a command that this daemon has prepared. The error is the report of one that does not.
async fn start(command: &BackgroundExec<'_>, run: &Run) -> Result<(), ExecReport> {
    if run.stop_cause().is_some() || run.state.has_ended() {
        return Err(NOT_RUN);
    }
    let log = log_of(run).ok_or(NOT_RUN)?;
    command.start(&log).await.map_err(|error| {
        let reason = format!("cannot start the process that records the command: {error}");
        failure(126, ErrorCode::ContainerExited, reason)
    })
}

/// Completes when the run is canceled, has passed its deadline, or has ended in the state.
fn until_stopped<'a>(cluster: &impl Cluster, run: &'a RunId) -> BoxFuture<'a, ()> {
    let mut states = cluster.states();
    Box::pin(async move {
        let is_stopped =
            |state: &Arc<State>| is_settled(state, run, |run| run.stop_cause().is_some());
        let _ = states.wait_for(is_stopped).await;
    })
}

async fn report_of(driver: &DriverHandle, container: &str, result: ExecResult) -> ExecReport {
    let code = match result.end {
        ExecEnd::Exited(code) if result.was_signalled => {
            let message = format!("the command exited with code {code} after SIGTERM");
            return failure(code, ErrorCode::Stopped, message);
        }
        ExecEnd::Exited(0) => return ExecReport::Ended { exit_code: Some(0), fault: None },
        ExecEnd::Exited(code) => code,
        ExecEnd::KilledWithContainer => Exit::KILLED,
        ExecEnd::NotStarted { code, reason } => {
            return failure(code, ErrorCode::ContainerExited, reason);
        }
        ExecEnd::Unknown(reason) => {
            let message = format!("the result of the command is not known: {reason}");
            let fault = Fault::new(ErrorCode::DockerError, message).with_engine_operation("exec");
            return ExecReport::Ended { exit_code: None, fault: Some(fault) };
        }
    };
    let exit = match driver.engine() {
        Some(engine) => engine.explain_exit(container, code).await,
        None => Exit::with_code(code),
    };
    if result.end == ExecEnd::KilledWithContainer && exit.memory_kill.is_none() {
        let message = "the command was killed when its replica's container stopped".to_owned();
        return failure(code, ErrorCode::Stopped, message);
    }
    let fault = exit.fault(ErrorCode::ContainerExited, "the command");
    ExecReport::Ended { exit_code: Some(code), fault: Some(fault) }
}

fn failure(exit_code: i64, error: ErrorCode, message: String) -> ExecReport {
    let fault = Fault::new(error, message).with("exit_code", exit_code);
    ExecReport::Ended { exit_code: Some(exit_code), fault: Some(fault) }
}

/// Hides the arguments and the user of the command, which the engine quotes if it cannot start it.
fn without_arguments(mut report: ExecReport, run: &Run) -> ExecReport {
    if let ExecReport::Ended { fault: Some(fault), .. } = &mut report
        && let Some(command) = &run.options.command
    {
        let values = PrivateValues::of_command(command, run.options.user.as_deref());
        fault.message = values.hide_in_text(&fault.message);
    }
    report
}

/// Repeats a report until the run has ended or `is_done`.
async fn report_until(
    cluster: &impl Cluster,
    me: &NodeId,
    run: &RunId,
    report: ExecReport,
    is_done: fn(&Run) -> bool,
) {
    let mut states = cluster.states();
    while !is_settled(&states.borrow(), run, is_done) {
        let command =
            Command::ReportExec { node: me.clone(), run: run.clone(), report: report.clone() };
        let proposed = cluster.propose(command);
        if let Err(fault) = proposed.await {
            tracing::debug!(%run, %fault, "cannot report a run yet");
        }
        let settled = states.wait_for(|state| is_settled(state, run, is_done));
        let _ = timeout(REPEAT_EVERY, settled).await;
    }
}

/// Returns true if the run is gone, has ended, or `is_done`.
fn is_settled(state: &State, run: &RunId, is_done: fn(&Run) -> bool) -> bool {
    state.runs.get(run).is_none_or(|run| run.state.has_ended() || is_done(run))
}
