//! Runs the command of a schedule in a replica, at most once.
//!
//! The command is prepared first, and starts only once the state holds the engine's id of it. A
//! daemon that finds an id which it has not prepared only waits for that command.

use super::log_of;
use futures_util::FutureExt;
use jaco_content::Cluster;
use jaco_model::command::{Command, ExecReport};
use jaco_model::entity::Run;
use jaco_model::exit::Exit;
use jaco_model::{ErrorCode, Fault, NodeId, RunId};
use jaco_runtime::process::{NotStarted, ProcessSpec};
use jaco_runtime::{DriverHandle, Engine, EngineFault, engine_unavailable};
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// A daemon that has just started may have no connection to its engine yet.
const ENGINE_WITHIN: Duration = Duration::from_secs(10);

/// A command that this daemon has prepared.
struct Prepared {
    engine: Engine,
    container: String,
    exec: String,
}

/// Returns once the state shows that the run has ended.
pub(super) async fn carry_out(
    cluster: &impl Cluster,
    driver: &DriverHandle,
    me: NodeId,
    run: Arc<Run>,
) -> RunId {
    let ended = match execute(cluster, driver, &me, &run).await {
        Ok(Some(code)) if code != 0 => {
            let exit = explain_exit(driver, &run, code).await;
            let fault = exit.fault(ErrorCode::ContainerExited, "the command");
            ExecReport::Ended { exit_code: Some(code), fault: Some(fault) }
        }
        Ok(exit_code) => ExecReport::Ended { exit_code, fault: None },
        Err(fault) => {
            let exit_code = fault.detail("exit_code").and_then(|code| code.parse().ok());
            ExecReport::Ended { exit_code, fault: Some(fault) }
        }
    };
    report_until(cluster, &me, &run.id, ended, |_| false).await;
    run.id.clone()
}

/// Returns the exit code, or `None` if the run was stopped before its command started.
async fn execute(
    cluster: &impl Cluster,
    driver: &DriverHandle,
    me: &NodeId,
    run: &Run,
) -> Result<Option<i64>, Fault> {
    let mut prepared = None;
    if run.exec_id.is_none() && run.stop_cause().is_none() {
        let state = cluster.states().borrow().clone();
        let exec_id = prepared.insert(prepare(driver, &state, run).await?).exec.clone();
        let created = ExecReport::Created { exec_id };
        report_until(cluster, me, &run.id, created, |run| run.exec_id.is_some()).await;
    }
    let mut states = cluster.states();
    let current = states.borrow().runs.get(&run.id).cloned();
    let Some((current, log)) = current.zip(log_of(run)) else { return Ok(None) };
    let Some(exec) = &current.exec_id else { return Ok(None) };
    let stop = async move {
        let _ = states
            .wait_for(|state| is_settled(state, &run.id, |run| run.stop_cause().is_some()))
            .await;
    };
    let Some(Prepared { engine, container, .. }) =
        prepared.filter(|prepared| prepared.exec == *exec)
    else {
        let adopted = driver.adopt_exec(exec, stop.boxed()).await;
        return adopted.map(Some).map_err(|error| failure(&error));
    };
    if current.stop_cause().is_some() || current.state.has_ended() {
        return Ok(None);
    }
    let (code, problem) =
        match driver.run_exec(engine, (&container, exec), &log, stop.boxed()).await {
            Ok(code) => return Ok(Some(code)),
            Err(NotStarted::Engine(fault)) => return Err(failure(&fault)),
            Err(NotStarted::Missing) => (127, "does not exist"),
            Err(NotStarted::NotExecutable) => (126, "is not executable"),
        };
    let message = format!("the program of its `command` {problem} in the replica");
    Err(Fault::new(ErrorCode::ContainerExited, message).with("exit_code", code))
}

async fn explain_exit(driver: &DriverHandle, run: &Run, code: i64) -> Exit {
    match (driver.engine(), &run.instance) {
        (Some(engine), Some(replica)) => engine.explain_exit(&replica.to_string(), code).await,
        _ => Exit::with_code(code),
    }
}

async fn prepare(driver: &DriverHandle, state: &State, run: &Run) -> Result<Prepared, Fault> {
    let replica = run.instance.as_ref().and_then(|id| state.instances.get(id));
    let container = replica.and_then(|replica| replica.status.container_id.clone());
    let container =
        container.ok_or_else(|| Fault::new(ErrorCode::NotFound, "its replica has no container"))?;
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
    engine.until_unlocked(&container).await;
    let spec = ProcessSpec { command, user, ..ProcessSpec::default() };
    let exec = engine.create_exec(&container, spec).await.map_err(|error| failure(&error))?;
    Ok(Prepared { engine, container, exec })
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

fn failure(fault: &EngineFault) -> Fault {
    let message = format!("the command in the replica has no result: {}", fault.reason);
    Fault::new(ErrorCode::DockerError, message).with("op", fault.op)
}
