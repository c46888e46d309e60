//! The logs of runs: selects them for a target, and stands in for the instances that they lack.
//!
//! A run has no instance before it is placed, after it has ended, or if it runs in a replica. Its
//! node keeps the log under the run's [`log_id`].

use crate::jobs::runs::log_id;
use crate::server::target::Target;
use jaco_model::access::Rights;
use jaco_model::entity::{
    Desired, Instance, InstanceState, InstanceStatus, Run, RunState, Slot, Trigger,
};
use jaco_model::{DeploymentName, Fault, InstanceId, ServiceName};
use jaco_queries::check_run_output;
use jaco_state::State;

/// Refuses a target that names a run whose log the caller may not read.
pub(super) fn check_named(state: &State, rights: &Rights, target: &Target) -> Result<(), Fault> {
    let Target::Run(id, _) = target else { return Ok(()) };
    state.runs.get(id).map_or(Ok(()), |run| check_run_output(state, rights, run))
}

/// Returns true if one of the targets includes the log of a run, and the caller may read it.
pub(super) fn is_read(state: &State, rights: &Rights, targets: &[Target], run: &Run) -> bool {
    targets.iter().any(|target| includes(state, target, run))
        && check_run_output(state, rights, run).is_ok()
}

/// Returns true if the logs of a target include those of a run. A deployment or a lasting service
/// has those of its schedules, and not those of `jaco run`.
fn includes(state: &State, target: &Target, run: &Run) -> bool {
    let is_by_schedule = matches!(run.trigger, Trigger::Schedule { .. });
    match target {
        Target::Run(id, _) => *id == run.id,
        Target::Instance(id) => !run.in_replica && run.instance.as_ref() == Some(id),
        Target::Replica(_) => false,
        Target::Deployment(name) => *name == run.deployment && is_by_schedule,
        Target::Service(name, service) => {
            (name, service) == (&run.deployment, &run.service)
                && (is_by_schedule || has_only_runs(state, run))
        }
    }
}

/// Returns true if the target is the scheduled service of a run, which shows its ended runs too.
pub(super) fn is_history_of(state: &State, target: &Target, run: &Run) -> bool {
    matches!(target, Target::Service(..))
        && includes(state, target, run)
        && has_only_runs(state, run)
}

/// Returns true if the run's service is scheduled, and so has no replicas.
fn has_only_runs(state: &State, run: &Run) -> bool {
    is_scheduled(state, &run.deployment, &run.service) && run.trigger != Trigger::Revision
}

pub(super) fn is_scheduled(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> bool {
    let service = state.current(deployment).and_then(|record| record.spec.services.get(service));
    service.is_some_and(|service| service.is_scheduled())
}

/// Returns the run beside the replicas that has this log.
pub(super) fn beside_replicas<'s>(state: &'s State, id: &InstanceId) -> Option<&'s Run> {
    state.runs.get(id.replica.as_str()).map(AsRef::as_ref)
}

/// Returns the run that has this log, which may be that of a job's replica.
pub(super) fn owner<'s>(state: &'s State, id: &InstanceId) -> Option<&'s Run> {
    beside_replicas(state, id).or_else(|| {
        let replica = state.replicas.get(&id.replica);
        let is_owner = |run: &&Run| !run.in_replica && run.instance.as_ref() == Some(id);
        match replica.map(|replica| (replica.deployment.clone(), replica.service.clone())) {
            Some(service) => state.runs_of(&service).map(AsRef::as_ref).rfind(is_owner),
            None => state.runs.values().map(AsRef::as_ref).find(is_owner),
        }
    })
}

/// Returns an instance with all that a node needs to find the log of a run.
pub(super) fn stand_in(run: &Run) -> Instance {
    let mut status = InstanceStatus::placed(run.created_at);
    (status.started_at, status.exit_code) = (run.started_at, run.exit_code);
    status.state = match run.state {
        RunState::Pending => InstanceState::Pending,
        RunState::Running => InstanceState::Running,
        _ => InstanceState::Completed,
    };
    Instance {
        id: log_id(run),
        deployment: run.deployment.clone(),
        service: run.service.clone(),
        slot: Slot::Index(0),
        node: run.node.clone().unwrap_or_else(|| "".into()),
        revision: run.revision,
        spec_hash: String::new(),
        image: run.image.clone(),
        restart_nonce: 0,
        in_place: 0,
        desired: Desired::Stop,
        created_at: run.created_at,
        status,
        run: None,
    }
}

/// Returns true if both logs are of runs of one service, and `a` is the earlier run.
pub(super) fn precedes(state: &State, a: &InstanceId, b: &InstanceId) -> bool {
    let Some(b) = beside_replicas(state, b) else { return false };
    beside_replicas(state, a).is_some_and(|a| {
        (&a.deployment, &a.service) == (&b.deployment, &b.service) && a.number < b.number
    })
}
