//! Decides which jobs an apply, a rollback or a restart runs. The scheduler then runs them.
//!
//! | a job | an apply | a rollback |
//! |---|---|---|
//! | whose spec changes | runs it | skips it, unless it writes data that a lasting service mounts |
//! | that has not succeeded with its spec | runs it | never skips it, and counts its failure |
//! | with `run: always` | runs it | as above |
//! | with `on_rollback` | as above | runs or skips it |
//!
//! An undo skips every job, because the data that it brings back has had them.
//!
//! A skipped job stays so while its spec is unchanged. Otherwise the next apply would run the old
//! migration on the new schema. The rotation of a secret or config keeps every waiver.
//!
//! Tested by the scripts on jobs in `actors/control/scheduler/core/tests/testdata`.
//!
//! Its modules have the other handlers for jobs, runs and schedules.

pub(super) mod runs;

use super::deploy::restart::{request_replacement, slots};
use super::{Tx, replay};
use crate::{State, is_up_to_date};
use jaco_model::entity::{
    Desired, Instance, InstanceState, Replica, RevisionRecord, Rollout, RunState,
};
use jaco_model::spec::{DeploymentSpec, JobSpec, Mount, MountKind, ServiceSpec};
use jaco_model::{DeploymentName, ServiceName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the jobs that a new revision does not run. The revision before it is still current.
pub(super) fn skipped(
    state: &State,
    record: &RevisionRecord,
    is_apply: bool,
) -> BTreeSet<ServiceName> {
    let Some(before) = state.current(&record.spec.name) else { return BTreeSet::new() };
    let is_skipped = |(service, job): &(&ServiceSpec, JobSpec)| {
        let name = &service.name;
        let differs = before.hashes.get(name) != record.hashes.get(name);
        if is_apply {
            return !differs && before.skipped_jobs.contains(name);
        }
        let was_waived = state.is_waived(&record.spec.name, name);
        let restored =
            record.restored_from.and_then(|number| state.revision(&record.spec.name, number));
        let Some(restored) = restored else { return was_waived };
        let runs =
            job.runs_on_rollback.unwrap_or_else(|| differs && feeds_service(&record.spec, service));
        let is_due = (differs || job.always) && !is_in_place(state, record, name);
        !runs && ((was_waived && !differs) || (is_due && state.has_job_passed(restored, name)))
    };
    jobs(state, record).filter(is_skipped).map(|(service, _)| service.name.clone()).collect()
}

/// Returns true if the job writes to a volume or host directory that a lasting service mounts.
fn feeds_service(spec: &DeploymentSpec, job: &ServiceSpec) -> bool {
    let is_same = |written: &Mount, other: &Mount| match (&written.kind, &other.kind) {
        (MountKind::Volume { volume: a, .. }, MountKind::Volume { volume: b, .. }) => a == b,
        _ => {
            written.host_directory().is_some_and(|directory| other.bind_source() == Some(directory))
        }
    };
    let lasting = spec.services.values().filter(|service| spec.job(service).is_none());
    let written = || job.container.mounts.iter().filter(|mount| !mount.read_only);
    lasting
        .flat_map(|service| &service.container.mounts)
        .any(|other| written().any(|mount| is_same(mount, other)))
}

/// Returns true if the job's slots still hold its instances of the restored spec, because the undone
/// revision never got to it.
fn is_in_place(state: &State, record: &RevisionRecord, service: &ServiceName) -> bool {
    let mut slots = state.replicas_of(&(record.spec.name.clone(), service.clone())).peekable();
    slots.peek().is_some()
        && slots.all(|slot| {
            state.newest_instance(slot).is_some_and(|instance| {
                instance.desired == Desired::Run
                    && instance.restart_nonce == slot.restart_nonce
                    && record.hashes.get(service) == Some(&instance.spec_hash)
            })
        })
}

/// Requests the runs of an apply that outdated instances do not cause anyway.
pub(super) fn request_for_apply(tx: &mut Tx<'_>, name: &DeploymentName, before: &RevisionRecord) {
    let Some(record) = tx.state.current(name).cloned() else { return };
    for (ServiceSpec { name: service, .. }, job) in jobs(tx.state, &record) {
        let is_skipped = record.skipped_jobs.contains(service);
        if is_skipped && !job.always && !has_failed(tx.state, &record, service) {
            continue;
        }
        end_waiver(tx, name, service);
        let differs = before.hashes.get(service) != record.hashes.get(service);
        repeat(tx, name, service, |state, slot, last| match last.status.state {
            InstanceState::Failed => true,
            _ if state.interruption(slot).is_some() => true,
            InstanceState::Completed => differs || job.always,
            other => other.has_process() && job.always,
        });
    }
}

/// Requests the runs of the jobs that an update has given a new image, also if a rollback has skipped
/// them or they have had that image before.
pub(super) fn request_for_update(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_updated: impl Fn(&ServiceName) -> bool,
) {
    let Some(record) = tx.state.current(name).cloned() else { return };
    for (service, _) in jobs(tx.state, &record).filter(|(service, _)| is_updated(&service.name)) {
        end_waiver(tx, name, &service.name);
        repeat(tx, name, &service.name, |state, slot, last| {
            last.status.state.has_ended() || state.interruption(slot).is_some()
        });
    }
}

/// Returns true if the last run in one of the job's slots had the spec of `record`, and failed.
fn has_failed(state: &State, record: &RevisionRecord, service: &ServiceName) -> bool {
    let slots = state.replicas_of(&(record.spec.name.clone(), service.clone()));
    slots.filter_map(|slot| state.newest_instance(slot)).any(|last| {
        record.hashes.get(service) == Some(&last.spec_hash)
            && state.run_of(last).is_some_and(|run| run.state == RunState::Failed)
    })
}

/// Requests the runs of the jobs with `on_rollback: run`.
pub(super) fn request_for_rollback(tx: &mut Tx<'_>, name: &DeploymentName) {
    let Some(record) = tx.state.current(name).cloned() else { return };
    for (service, job) in jobs(tx.state, &record) {
        if job.runs_on_rollback == Some(true) {
            repeat(tx, name, &service.name, |_, _, last| {
                last.desired == Desired::Stop || last.status.state.has_ended()
            });
        }
    }
}

/// Lets all jobs of the current revision count as done.
pub(super) fn skip_all(tx: &mut Tx<'_>, name: &DeploymentName) {
    let Some(record) = tx.state.current(name).cloned() else { return };
    let skipped_jobs = jobs(tx.state, &record).map(|(service, _)| service.name.clone()).collect();
    tx.state.put(RevisionRecord { skipped_jobs, ..RevisionRecord::clone(&record) });
}

/// Requests another run in each slot whose last instance is up to date and passes `is_due`.
fn repeat(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    is_due: impl Fn(&State, &Replica, &Instance) -> bool,
) {
    for slot in slots(tx, name, service) {
        let last = tx.state.newest_instance(&slot);
        if last.is_some_and(|instance| {
            is_up_to_date(tx.state, &slot, instance) && is_due(tx.state, &slot, instance)
        }) {
            request_replacement(tx, &slot);
        }
    }
}

/// Makes a job that a rollback has waived count again, so that it runs.
pub(super) fn end_waiver(tx: &mut Tx<'_>, name: &DeploymentName, service: &ServiceName) {
    if !tx.state.is_waived(name, service) {
        return;
    }
    if let Some(rollout) = tx.state.failed_rollback_of(name, service).cloned() {
        tx.state.put(Rollout { failures: 0, ..rollout });
    }
    if let Some(mut record) = tx.state.current(name).cloned().map(Arc::unwrap_or_clone) {
        record.skipped_jobs.remove(service);
        tx.state.put(record);
    }
    tx.mark_changed(name);
}

/// Returns the jobs of a revision that run in slots.
fn jobs<'a>(
    state: &State,
    record: &'a RevisionRecord,
) -> impl Iterator<Item = (&'a ServiceSpec, JobSpec)> + use<'a> {
    let is_supported = !state.predates(replay::JOBS);
    let services = record
        .spec
        .services
        .values()
        .filter(move |service| is_supported && !service.is_scheduled());
    services.filter_map(|service| Some((service, record.spec.job(service)?)))
}
