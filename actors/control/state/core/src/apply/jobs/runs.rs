//! The life of a run. This file creates, stops and ends runs; its modules decide when.
//!
//! | state | event | next state |
//! |---|---|---|
//! | none | `jaco run`, a time of a schedule, or an instance of a job | pending |
//! | none | a time whose previous run goes on, or whose deadline has passed | skipped, missed |
//! | pending | no start before its deadline, or its schedule is suspended or removed | missed |
//! | pending | its node is silent before it can have started | pending, on another node |
//! | pending | its process starts | running |
//! | pending, running | its process exits, or cannot start | succeeded, failed |
//! | pending, running | it is canceled or takes too long, and its process has stopped | failed |
//! | pending, running | its node is removed, or is down when the run is canceled | unknown |
//!
//! Tested by `testdata/runs.txt`, `job_runs.txt` and `schedules.txt`.

mod commands;
mod history;
mod interruptions;
mod progress;
mod schedules;
mod steps;

pub(in crate::apply) use commands::change;
pub(in crate::apply) use history::purge;
pub(in crate::apply) use interruptions::{
    cancel_stopped, cancel_unconfirmed, cancel_undone, stop_commands_in,
};
pub(in crate::apply) use progress::{
    instance_ended, record_new_jobs, record_progress, report_exec,
};
pub(in crate::apply) use schedules::{forget_due, set_back, skip_to_now, sync_schedules};
pub(in crate::apply) use steps::step;

use crate::ServiceKey;
use crate::apply::deploy::report::end_instance;
use crate::apply::{Tx, events};
use jaco_model::entity::{ClusterMeta, Desired, Instance, RevisionRecord, Run, RunState, Trigger};
use jaco_model::spec::RunOptions;
use jaco_model::{ErrorCode, Fault, Millis, NodeName, RunId, ServiceName};

/// Maximum number of runs of one service that are active beside its replicas.
const ACTIVE_MAX: usize = 100;

/// Time for which a run that a user has asked for waits for a node.
const START_WITHIN: Millis = Millis::secs(600);

/// Builds a pending run with the next number. The caller must store it.
fn new_run(
    tx: &mut Tx<'_>,
    record: &RevisionRecord,
    service: &ServiceName,
    trigger: Trigger,
) -> Run {
    let last = tx.state.cluster.as_ref().and_then(|cluster| cluster.last_run);
    let number = last.unwrap_or(0).saturating_add(1);
    if let Ok(cluster) = tx.cluster() {
        tx.state.put_cluster(ClusterMeta { last_run: Some(number), ..cluster });
    }
    let deployment = record.spec.name.clone();
    let job = record.spec.runnable(service.as_str()).and_then(|service| service.job);
    Run {
        id: RunId::new(format!("{deployment}-{service}.run{number}")),
        number,
        deployment,
        service: service.clone(),
        revision: record.number,
        trigger,
        state: RunState::Pending,
        image: record.images.get(service).cloned().unwrap_or_default(),
        options: RunOptions::default(),
        node: None,
        host: None,
        instance: None,
        in_replica: false,
        exec_id: None,
        created_at: tx.now,
        start_by: None,
        active_deadline: job.and_then(|job| job.active_deadline),
        started_at: None,
        finished_at: None,
        exit_code: None,
        attempts: 0,
        fault: None,
    }
}

/// Fails if the service has [`ACTIVE_MAX`] active runs.
fn check_room(tx: &Tx<'_>, key: &ServiceKey) -> Result<(), Fault> {
    let beside = tx.state.runs_of(key).filter(|run| run.trigger != Trigger::Revision);
    if beside.filter(|run| !run.state.has_ended()).count() < ACTIVE_MAX {
        return Ok(());
    }
    let (deployment, service) = key;
    let message = format!("{ACTIVE_MAX} runs of {deployment}/{service} have not ended");
    let hint = format!("wait for one, or cancel one of `jaco job ls {deployment}/{service}`");
    Err(Fault::new(ErrorCode::RunSkipped, message).with("hint", hint))
}

fn store(tx: &mut Tx<'_>, run: Run) {
    events::run(tx, &run);
    let deployment = run.deployment.clone();
    tx.put_worded(&deployment, run);
}

/// Stops an active run. It ends once its process is gone, or at once if no node can report that.
fn stop(tx: &mut Tx<'_>, run: &Run, cause: Fault) {
    let is_lost = tx.state.lost_instance(run).is_some();
    let instance = run.instance.as_ref().and_then(|id| tx.state.instances.get(id)).cloned();
    let run = Run { fault: Some(run.stop_cause().cloned().unwrap_or(cause)), ..run.clone() };
    let own_instance = if run.in_replica { None } else { instance };
    match own_instance {
        Some(instance) => {
            store(tx, run);
            let from = instance.status.state;
            let instance = Instance { desired: Desired::Stop, ..Instance::clone(&instance) };
            if is_lost {
                end_instance(tx, instance, from);
            } else {
                tx.put_instance(instance, Some(from));
            }
        }
        None if run.exec_id.is_none() => end(tx, run, RunState::Failed, None),
        None if is_lost => end_lost(tx, run),
        None => store(tx, run),
    }
}

/// Ends a run whose node cannot report its result.
fn end_lost(tx: &mut Tx<'_>, run: Run) {
    let host = run.host.as_ref().map_or("its node", NodeName::as_str);
    let message = format!("{host} was lost, and the run may still go on there");
    let fault = Fault::new(ErrorCode::NodeLost, message).with_host(host);
    end(tx, run, RunState::Unknown, Some(fault));
}

/// Stores the result of a run. A run that was being stopped has not succeeded, whatever its exit
/// code.
fn end(tx: &mut Tx<'_>, mut run: Run, result: RunState, fault: Option<Fault>) {
    let mut cause = run.stop_cause().cloned();
    if run.started_at.is_some()
        && cause.as_ref().is_some_and(|cause| cause.code == ErrorCode::RunMissed)
    {
        let message = "it was stopped at its starting deadline, but had already started";
        cause = Some(Fault::new(ErrorCode::DeadlineExceeded, message));
    }
    if let (Some(cause), Some(fault), RunState::Unknown) = (&mut cause, &fault, result) {
        cause.message = format!("{}; {}", cause.message, fault.message);
    }
    run.state = match &cause {
        _ if result == RunState::Unknown => result,
        Some(cause) if cause.code == ErrorCode::RunMissed => RunState::Missed,
        Some(_) => RunState::Failed,
        None => result,
    };
    run.fault = cause.or(fault);
    run.finished_at = run.finished_at.or(Some(tx.now));
    run.options = RunOptions::default();
    let key = (run.deployment.clone(), run.service.clone());
    store(tx, run);
    history::prune(tx, &key);
}
