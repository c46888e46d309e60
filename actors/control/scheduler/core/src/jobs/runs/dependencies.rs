//! The conditions of `depends_on` that a scheduled run waits for.
//!
//! A run waits for those of its service, and for every job further up the chain: an old `web` that
//! still serves says nothing about the migration that the new code needs. `jaco run` waits for none.

use jaco_model::entity::{Instance, Run};
use jaco_model::spec::{Condition, Dependency, DeploymentSpec, Schedule};
use jaco_model::{ErrorCode, Fault, Revision};
use jaco_state::{State, dependency_met};

/// Fails while a run that gets a container of its own must wait.
pub(super) fn check_new_container(state: &State, run: &Run) -> Result<(), Fault> {
    if run.schedule_name().is_none() {
        return Ok(());
    }
    let Some(record) = state.revision(&run.deployment, run.revision) else { return Ok(()) };
    let awaited = awaited(&record.spec, run);
    // The conditions describe the current revision. A run is left with another one only if its
    // schedule is gone, or if its revision was replaced below feature level 7.
    let current =
        state.current(&run.deployment).and_then(|current| current.hashes.get(&run.service));
    if !awaited.is_empty() && current != record.hashes.get(&run.service) {
        return Err(revision_replaced(run));
    }
    check(state, run, awaited)
}

/// Fails while a command must wait that would run in `replica`. If the replica's own revision has
/// the same command, the run is part of what serves, and no job of a later revision blocks it.
pub(super) fn check_in_replica(
    state: &State,
    run: &Run,
    replica: Option<&Instance>,
) -> Result<(), Fault> {
    let Some(record) = state.revision(&run.deployment, run.revision) else { return Ok(()) };
    let mut awaited = awaited(&record.spec, run);
    let served = replica.and_then(|replica| schedule_in(state, run, replica.revision));
    if served.is_some_and(|schedule| schedule.command == run.options.command) {
        awaited.retain(|dependency| !is_job(dependency));
    }
    check(state, run, awaited)
}

fn check(state: &State, run: &Run, awaited: Vec<&Dependency>) -> Result<(), Fault> {
    awaited
        .into_iter()
        .try_for_each(|dependency| dependency_met(state, &run.deployment, dependency))
}

fn awaited<'a>(spec: &'a DeploymentSpec, run: &Run) -> Vec<&'a Dependency> {
    let Some(service) = spec.services.get(&run.service) else { return Vec::new() };
    let earlier = spec.prerequisites_of(&run.service).into_iter();
    let earlier = earlier.filter_map(|name| spec.services.get(name));
    let jobs = earlier.flat_map(|other| &other.depends_on).filter(|dependency| is_job(dependency));
    service.depends_on.iter().chain(jobs).collect()
}

fn revision_replaced(run: &Run) -> Fault {
    let message = format!("revision {} was replaced while the run waited", run.revision);
    Fault::new(ErrorCode::DependsOnUnmet, message)
}

fn is_job(dependency: &Dependency) -> bool {
    dependency.condition == Condition::ServiceCompletedSuccessfully
}

fn schedule_in<'a>(state: &'a State, run: &Run, revision: Revision) -> Option<&'a Schedule> {
    let service = state.revision(&run.deployment, revision)?.spec.services.get(&run.service)?;
    service.schedule(run.schedule_name()?)
}
